//! Operations and their parameters. API routes, the OpenAPI document, permission checks, audit names and the
//! CLI options are derived from them.

use crate::app::App;
use axum::routing::MethodRouter;
use elpis_monitor::Permission;
use elpis_monitor::setting::{FieldType, Setting};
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
    pub(crate) fields: fn() -> Vec<Field>,
    pub(crate) handler: fn() -> MethodRouter<Arc<App>>,
}

impl Operation {
    /// Returns the operation's parameters.
    pub fn fields(&self) -> Vec<Field> {
        (self.fields)()
    }

    /// Creates an operation that has no API route, and therefore no method, path or parameters.
    pub(crate) const fn without_api(name: &'static str, permission: Permission) -> Operation {
        Operation {
            name,
            help: "",
            method: "",
            path: "",
            permission,
            local: false,
            fields: NO_PARAMS,
            handler: MethodRouter::new,
        }
    }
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
pub(crate) const fn path(name: &'static str, help: &'static str) -> Field {
    arg(ParamLocation::Path, name, FieldType::Text, true, help)
}
pub(crate) const fn query(name: &'static str, field_type: FieldType, help: &'static str) -> Field {
    arg(ParamLocation::Query, name, field_type, false, help)
}
pub(crate) const fn body(name: &'static str, field_type: FieldType, help: &'static str) -> Field {
    arg(ParamLocation::Body, name, field_type, false, help)
}
pub(crate) const fn required_body(name: &'static str, field_type: FieldType, help: &'static str) -> Field {
    arg(ParamLocation::Body, name, field_type, true, help)
}

pub(crate) fn settings<T>(
    location: ParamLocation,
    list: &'static [Setting<T>],
) -> impl Iterator<Item = Field> {
    list.iter().map(move |setting| arg(location, setting.name, setting.field_type, false, setting.help))
}

pub(crate) const AGENT_NAME: Field = path("agent", "Agent name, alias, or ID such as id:12");
pub(crate) const MODULE_ID: Field = path("id", "Module ID");
pub(crate) const AGENT_FILTER: Field =
    query("agent", FieldType::Text, "Filter by agent: its name, or an ID such as id:12");
pub(crate) const FROM: Field = query(
    "from",
    FieldType::Time,
    "Start time, as Unix seconds or a time such as 2026-12-26 22:00 or 2h ago",
);
pub(crate) const TO: Field = query("to", FieldType::Time, "End time, in the same format as the start time");
pub(crate) const DRY_RUN: Field =
    body("dry_run", FieldType::Boolean, "Show what would change without changing anything");
pub(crate) const NO_PARAMS: fn() -> Vec<Field> = Vec::new;

/// Declares each of a feature's API operations as a static, and `OPERATIONS` as the list of them.
macro_rules! operations {
    ($($name:ident = $operation:expr;)+) => {
        $(pub(crate) static $name: $crate::http::operation::Operation = $operation;)+
        static OPERATIONS: &[&$crate::http::operation::Operation] = &[$(&$name),+];
    };
}

/// Creates an [`Operation`] from its name, route, permission, handler, parameters and summary. The long form
/// adds whether it is restricted to the local socket, and a function that adds layers to its route.
macro_rules! op {
    ($name:literal, $method:ident $path:literal, $needs:expr, $handler:path, $takes:expr, $help:literal) => {
        $crate::http::operation::op!($name, $method $path, $needs, $handler, $takes, $help, false, |route| route)
    };
    ($name:literal, $method:ident $path:literal, $needs:expr, $handler:path, $takes:expr, $help:literal, $local:literal,
     |$route:ident| $more:expr) => {
        $crate::http::operation::Operation {
            name: $name,
            help: $help,
            method: stringify!($method),
            path: $path,
            permission: $needs,
            local: $local,
            fields: $takes,
            handler: || {
                let $route = $crate::http::operation::method!($method, $handler);
                $more
            },
        }
    };
}
macro_rules! method {
    (GET, $handler:path) => {
        axum::routing::get($handler)
    };
    (POST, $handler:path) => {
        axum::routing::post($handler)
    };
    (PUT, $handler:path) => {
        axum::routing::put($handler)
    };
    (PATCH, $handler:path) => {
        axum::routing::patch($handler)
    };
    (DELETE, $handler:path) => {
        axum::routing::delete($handler)
    };
}

pub(crate) use {method, op, operations};
