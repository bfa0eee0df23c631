//! Operations and their parameters. API routes, the OpenAPI document, permission checks, audit names and the
//! CLI options are derived from them.

mod cli;

pub use cli::{Cli, CliOutput};

use crate::app::App;
use axum::routing::MethodRouter;
use elpis_access::Permission;
use elpis_api::schema::{JsonSchema, RequestSchema, ResponseSchemas};
use elpis_monitor::setting::{FieldType, Setting};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The location of a parameter in a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ParamLocation {
    /// In the URL path.
    Path,
    /// In the query string.
    Query,
    /// In the JSON body.
    Body,
    /// In the `settings` object of the JSON body.
    Settings,
}

/// A parameter of an operation.
#[derive(Clone, Copy, Debug)]
pub struct Field {
    /// The parameter's name. The CLI option uses dashes instead of underscores.
    pub name: &'static str,
    /// A short description.
    pub help: &'static str,
    /// The parameter's location in the request.
    pub location: ParamLocation,
    /// The type of the value.
    pub field_type: FieldType,
    /// Whether the parameter is required.
    pub required: bool,
}

/// An action that a caller can request, through the API or a page.
#[derive(Debug)]
pub struct Operation {
    /// The operation's name, as used in the audit log and by the CLI.
    pub name: &'static str,
    /// A one-sentence summary.
    pub help: &'static str,
    /// The HTTP method, such as `GET` or `POST`.
    pub method: &'static str,
    /// The route, with parameter names in braces.
    pub path: &'static str,
    /// The required permission.
    pub permission: Permission,
    /// Whether the operation is available only on the local socket.
    pub local: bool,
    /// The command that is generated from the operation, if the command line does not define its own.
    pub cli: Option<Cli>,
    /// The parameters that no request type describes: those in the path, and settings.
    pub fields: fn() -> Vec<Field>,
    pub types: Types,
    pub handler: fn() -> MethodRouter<Arc<App>>,
}

/// The request and response types of an operation.
#[derive(Debug)]
pub struct Types {
    query: Option<fn() -> RequestSchema>,
    pub body: Option<fn() -> RequestSchema>,
    pub response: Option<fn(&mut ResponseSchemas) -> Value>,
    /// The settings that the response type holds as a map.
    pub response_settings: fn() -> Vec<Field>,
    /// Whether the body also has the sections of a configuration file.
    pub(crate) has_config_sections: bool,
    /// Whether the body is a file instead of JSON.
    pub(crate) has_binary_body: bool,
    /// The possible media types of a response that is a file instead of JSON.
    pub(crate) file_types: &'static [&'static str],
    /// Whether the caller needs every permission in all groups.
    pub(crate) needs_administrator: bool,
    /// Whether API tokens are rejected, whatever their permissions.
    rejects_tokens: bool,
}

impl Types {
    pub const NONE: Types = Types {
        query: None,
        body: None,
        response: None,
        response_settings: NO_PARAMS,
        has_config_sections: false,
        has_binary_body: false,
        file_types: &[],
        needs_administrator: false,
        rejects_tokens: false,
    };
}

impl Operation {
    /// Returns the operation's parameters.
    pub fn fields(&self) -> Vec<Field> {
        /// The fields of each operation's request types, which are derived once because their texts are leaked.
        static DERIVED: Mutex<BTreeMap<&str, Vec<Field>>> = Mutex::new(BTreeMap::new());
        let mut fields = (self.fields)();
        let mut derived = DERIVED.lock();
        fields.extend_from_slice(derived.entry(self.name).or_insert_with(|| {
            let query = self.types.query.map(|schema| request_fields(ParamLocation::Query, &schema()));
            let body = self.types.body.map(|schema| request_fields(ParamLocation::Body, &schema()));
            query.into_iter().chain(body).flatten().collect()
        }));
        fields
    }

    /// Generates a command from the operation.
    pub const fn cli(mut self, cli: Cli) -> Operation {
        self.cli = Some(cli);
        self
    }

    /// Sets the type of the query string.
    pub const fn query<T: JsonSchema + DeserializeOwned>(mut self) -> Operation {
        self.types.query = Some(RequestSchema::of::<T>);
        self
    }

    /// Sets the type of the request body.
    pub const fn body<T: JsonSchema + DeserializeOwned>(mut self) -> Operation {
        self.types.body = Some(RequestSchema::of::<T>);
        self
    }

    /// Adds the sections of a configuration file to the request body.
    pub const fn with_config_sections(mut self) -> Operation {
        self.types.has_config_sections = true;
        self
    }

    /// Declares that the request body is a file.
    pub const fn binary_body(mut self) -> Operation {
        self.types.has_binary_body = true;
        self
    }

    /// Declares that the response is a file with one of these media types.
    pub const fn file_response(mut self, media_types: &'static [&'static str]) -> Operation {
        self.types.file_types = media_types;
        self
    }

    /// Declares that no API token may perform the operation, because it changes how somebody signs in.
    pub const fn without_tokens(mut self) -> Operation {
        self.types.rejects_tokens = true;
        self
    }

    /// Declares that the operation needs every permission in all groups, because it gives that much access.
    pub const fn administrators_only(mut self) -> Operation {
        self.types.needs_administrator = true;
        self
    }

    /// Returns whether an API token with the required permission may perform the operation.
    pub(crate) fn accepts_tokens(&self) -> bool {
        !self.types.rejects_tokens && self.permission != Permission::ChangeOwn
    }

    /// Sets the type of the response.
    pub const fn response<T: JsonSchema>(mut self) -> Operation {
        self.types.response = Some(ResponseSchemas::add::<T>);
        self
    }

    /// Describes the settings that the response type holds as a map.
    pub const fn response_settings(mut self, fields: fn() -> Vec<Field>) -> Operation {
        self.types.response_settings = fields;
        self
    }

    /// Creates an operation that has no API route, and therefore no method, path or parameters.
    pub const fn without_api(name: &'static str, permission: Permission) -> Operation {
        Operation {
            name,
            help: "",
            method: "",
            path: "",
            permission,
            local: false,
            cli: None,
            fields: NO_PARAMS,
            types: Types::NONE,
            handler: MethodRouter::new,
        }
    }
}

/// Returns the fields of a request type, except its `settings` map, which a settings table describes.
fn request_fields(location: ParamLocation, request: &RequestSchema) -> Vec<Field> {
    let required = request.schema["required"].as_array();
    let field = |name: &'static str| {
        let property = &request.schema["properties"][name];
        let is_required = required.is_some_and(|names| names.iter().any(|one| one == name));
        arg(location, name, field_type(property), is_required, leak_text(&property["description"]))
    };
    request.field_names.iter().copied().filter(|name| *name != "settings").map(field).collect()
}

/// Returns the closest field type for a property's schema. Lists count as text.
fn field_type(property: &Value) -> FieldType {
    let types = &property["type"];
    let has_type =
        |name: &str| types == name || types.as_array().is_some_and(|all| all.iter().any(|one| one == name));
    if let Some(choices) = property["enum"].as_array() {
        return FieldType::Choice(choices.iter().map(leak_text).collect::<Vec<_>>().leak());
    }
    match (has_type("integer"), has_type("string")) {
        (true, true) if property["x-duration"] == true => FieldType::Duration,
        (true, true) => FieldType::Time,
        (true, false) => FieldType::Number,
        _ if has_type("boolean") => FieldType::Boolean,
        _ if property["format"] == "password" => FieldType::Secret,
        _ => FieldType::Text,
    }
}

fn leak_text(text: &Value) -> &'static str {
    text.as_str().unwrap_or_default().to_owned().leak()
}

const fn arg(
    location: ParamLocation,
    name: &'static str,
    field_type: FieldType,
    required: bool,
    help: &'static str,
) -> Field {
    Field { name, help, location, field_type, required }
}
pub const fn path(name: &'static str, help: &'static str) -> Field {
    arg(ParamLocation::Path, name, FieldType::Text, true, help)
}
pub const fn query(name: &'static str, field_type: FieldType, help: &'static str) -> Field {
    arg(ParamLocation::Query, name, field_type, false, help)
}
pub const fn body(name: &'static str, field_type: FieldType, help: &'static str) -> Field {
    arg(ParamLocation::Body, name, field_type, false, help)
}

pub fn settings<T>(location: ParamLocation, list: &'static [Setting<T>]) -> impl Iterator<Item = Field> {
    list.iter().map(move |setting| arg(location, setting.name, setting.field_type, false, setting.help))
}

pub const AGENT_NAME: Field = path("agent", "Agent name, alias, or ID such as id:12");
pub const MODULE_ID: Field = path("id", "Module ID");
pub const NO_PARAMS: fn() -> Vec<Field> = Vec::new;

/// Declares each of a feature's API operations as a static, and `OPERATIONS` as the list of them.
#[macro_export]
macro_rules! operations {
    ($($name:ident = $operation:expr;)+) => {
        $(pub static $name: $crate::http::operation::Operation = $operation;)+
        static OPERATIONS: &[&$crate::http::operation::Operation] = &[$(&$name),+];
    };
}

/// Creates an [`Operation`] from its name, route, permission, handler, parameters and summary. The long form
/// adds whether it is restricted to the local socket, and a function that adds layers to its route.
///
/// List only path parameters and settings. Name the types of the rest with [`Operation::query`],
/// [`Operation::body`] and [`Operation::response`].
#[macro_export]
macro_rules! op {
    ($name:literal, $method:ident $path:literal, $needs:expr, $handler:expr, $takes:expr, $help:literal) => {
        $crate::http::operation::op!($name, $method $path, $needs, $handler, $takes, $help, false, |route| route)
    };
    ($name:literal, $method:ident $path:literal, $needs:expr, $handler:expr, $takes:expr, $help:literal, $local:literal,
     |$route:ident| $more:expr) => {
        $crate::http::operation::Operation {
            name: $name,
            help: $help,
            method: stringify!($method),
            path: $path,
            permission: $needs,
            local: $local,
            cli: None,
            fields: $takes,
            types: $crate::http::operation::Types::NONE,
            handler: || {
                let $route = $crate::http::operation::method!($method, $handler);
                $more
            },
        }
    };
}
#[macro_export]
macro_rules! method {
    (GET, $handler:expr) => {
        $crate::http::routing::get($handler)
    };
    (POST, $handler:expr) => {
        $crate::http::routing::post($handler)
    };
    (PUT, $handler:expr) => {
        $crate::http::routing::put($handler)
    };
    (PATCH, $handler:expr) => {
        $crate::http::routing::patch($handler)
    };
    (DELETE, $handler:expr) => {
        $crate::http::routing::delete($handler)
    };
}

pub use method;
pub use op;
pub use operations;
