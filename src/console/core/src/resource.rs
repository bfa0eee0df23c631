//! Resources: named objects that users list, add, change and delete. A feature implements [`Resource`] once, and gets
//! the API handlers, the pages, the section of configuration files, and the detection of concurrent changes.

pub mod api;
mod config;
mod deletion;
mod description;
mod form;
mod list;

pub use config::section;
pub use deletion::{delete_by_api, delete_by_form};
pub use description::{Description, Operations, ResourcePages, Routes, pages};
pub use form::{Draft, FormContent};

use crate::app::App;
use crate::auth::Caller;
use crate::config::{Exporter, Object};
use crate::http::error::ApiError;
use crate::http::json::{parse_body, parse_settings};
use crate::http::operation::Operation;
use crate::ui::form::FormState;
use crate::ui::format::singular_of;
use crate::ui::layout::View;
use crate::ui::list::Column;
use axum::response::Response;
use bytes::Bytes;
use elpis_i18n::{html, tr};
use elpis_monitor::setting::compat::current_name;
use elpis_monitor::setting::{FieldType, Setting};
use elpis_monitor::time::format_optional_instant;
use elpis_monitor::{SettingValues, normalize_name};
use elpis_store::{AnyCommand, CommandResult, SaveMode, ScopedStore, Selector, StoreError, ensure_unchanged};
use maud::Html;
use serde::Serialize;

/// A request to add or change an object.
pub struct Save {
    /// The key of the stored object, or the name of the new one.
    pub key: String,
    pub values: SettingValues,
    pub mode: SaveMode,
    /// The values that the form was opened with. The change is refused if it would replace others.
    pub expected: SettingValues,
}

impl Save {
    pub fn new(key: &str, values: SettingValues, mode: SaveMode) -> Save {
        Save { key: key.trim().to_owned(), values, mode, expected: SettingValues::new() }
    }
}

/// A type of object. The provided methods suit a simple one; override those that do not.
pub trait Resource: Sized + 'static {
    /// An object as the store lists it, possibly with its status.
    type Row: Send + Sync;
    /// The part of a row that users change.
    type Object: Clone + Default + Send + Sync;
    /// An object in API responses and in the list.
    type Response: Serialize + Send + Sync;

    const DESCRIPTION: Description;
    const OPERATIONS: Operations;
    const ROUTES: Routes;
    const SETTINGS: &'static [Setting<Self::Object>];

    /// Reads the objects that the caller may see.
    fn load(store: &ScopedStore) -> impl Future<Output = Result<Vec<Self::Row>, ApiError>> + Send;

    /// Returns a row's name and settings.
    fn parts(row: &Self::Row) -> (&str, &Self::Object);

    fn describe(row: &Self::Row, app: &App) -> Self::Response;

    /// Returns the columns of the list, without the buttons.
    fn columns(view: &View) -> Vec<Column<'_, Self::Response>>;

    fn save_command(save: Save) -> Result<AnyCommand, ApiError>;

    fn delete_command(key: String) -> AnyCommand;

    /// Returns what identifies an object in routes.
    fn key(row: &Self::Row) -> String {
        Self::parts(row).0.to_owned()
    }

    /// Compares two names or keys.
    fn is_same(a: &str, b: &str) -> bool {
        normalize_name(a.trim()) == normalize_name(b.trim())
    }

    /// Checks what the store cannot, such as certificates. `rows` are the stored objects.
    fn validate(_: &Save, _rows: &[Self::Row], _: &App) -> impl Future<Output = Result<(), ApiError>> + Send {
        async { Ok(()) }
    }

    /// Runs after a change through the API or a form.
    fn changed(_: &App) -> impl Future<Output = ()> + Send {
        async {}
    }

    /// Fails unless the user may perform an operation on an object; `None` = on some object. This only selects the
    /// pages and buttons, because the command checks its own scope.
    fn authorize(view: &View, operation: &'static Operation, _: Option<&Self::Row>) -> Result<(), ApiError> {
        if view.caller.may_in_all_groups(operation) {
            Ok(())
        } else {
            Err(StoreError::needs_all_groups().into())
        }
    }

    /// Converts the body of an API request.
    fn parse_request(body: &Bytes) -> Result<SettingValues, ApiError> {
        parse_settings(&parse_body(body)?)
    }

    /// Returns the name of the setting that a key of a request or a file stands for.
    fn setting_name(key: &str) -> &str {
        key
    }

    /// Returns an object's settings for a configuration file; `None` = it is left out.
    fn export(exporter: &mut Exporter, name: &str, object: &Self::Object) -> Option<Object> {
        let path = [Self::DESCRIPTION.noun, name];
        Some(exporter.settings(&path, Self::SETTINGS, object, &Self::Object::default()))
    }

    /// Returns the agents and modules that the values in a configuration file select.
    fn selector(_: &SettingValues) -> Selector {
        Selector::default()
    }

    /// Renders the buttons of a row that precede Edit and Delete.
    fn row_actions(_: &View, _: &Self::Row) -> Html {
        html! {}
    }

    /// Prepares the form for a new object from the page's query, or from the submitted form.
    fn draft(
        _: &View,
        _: &SettingValues,
    ) -> impl Future<Output = Result<Draft<Self::Object>, ApiError>> + Send {
        async { Ok(Draft::default()) }
    }

    /// Renders the form's content, without the name of a new object. `row` is `None` for such an object.
    fn form(view: &View, form: &FormState, object: &Self::Object, _row: Option<&Self::Row>) -> FormContent {
        form::setting_fields(view, form, Self::SETTINGS, object).into()
    }

    /// Saves a form. `input` also has the fields that are no settings.
    fn submit(
        view: &View,
        request: Save,
        _input: &FormState,
    ) -> impl Future<Output = Result<CommandResult<()>, ApiError>> + Send {
        save::<Self>(&view.caller, request)
    }

    /// Returns the page that follows the form for a new object, given its key; `None` = the usual redirect.
    fn page_after_adding(_: &View, _: &str) -> impl Future<Output = Option<Response>> + Send {
        async { None }
    }

    /// Describes what deleting an object causes, or why it cannot be deleted.
    fn deletion(_: &Self::Row, _: &App) -> Result<Html, Html> {
        Ok(html! { (tr(Self::DESCRIPTION.deletion)) })
    }
}

/// Returns the object with this key.
pub async fn find<R: Resource>(caller: &Caller, key: &str) -> Result<R::Row, ApiError> {
    let found = R::load(&caller.store()?).await?.into_iter().find(|row| R::is_same(&R::key(row), key));
    let (noun, list) = (singular_of(R::DESCRIPTION.noun), R::OPERATIONS.list.name);
    Ok(found.ok_or_else(|| StoreError::NotFound(format!("{noun} {key:?}; `elpis {list}` shows them")))?)
}

/// Validates and executes a change.
pub async fn save<R: Resource>(caller: &Caller, mut save: Save) -> Result<CommandResult<()>, ApiError> {
    let (rows, expected) = (R::load(&caller.store()?).await?, std::mem::take(&mut save.expected));
    // The command repeats this check atomically. Here it precedes the validation, because a form that is shown again
    // with an error expects the current values.
    if let Some((name, stored)) = rows.iter().find(|row| R::is_same(&R::key(row), &save.key)).map(R::parts) {
        let noun = singular_of(R::DESCRIPTION.noun);
        ensure_unchanged(&tr!("the {noun} {name}"), &expected, R::SETTINGS, stored)?;
    }
    R::validate(&save, &rows, caller.app()).await?;
    let result = Box::pin(caller.execute(&R::save_command(save)?.expecting(expected))).await?;
    R::changed(caller.app()).await;
    Ok(result)
}

/// Requests and files are parsed into released keys, such as `service` for `type`, which no resource has ever had.
fn with_current_names<R: Resource>(values: SettingValues) -> SettingValues {
    values.into_iter().map(|(key, value)| (R::setting_name(current_name(&key)).to_owned(), value)).collect()
}

/// Returns the names of the settings that hold a time.
fn time_settings<R: Resource>() -> Vec<&'static str> {
    R::SETTINGS.iter().filter(|one| one.field_type == FieldType::Time).map(|one| one.name).collect()
}

/// Converts entered times to the form that the store accepts. `parse` gets a setting's name and its input.
fn resolve_times<R: Resource>(
    values: &mut SettingValues,
    parse: impl Fn(&str, &str) -> Result<i64, ApiError>,
) -> Result<(), ApiError> {
    let is_never = |text: &str| ["", "never"].iter().any(|word| text.trim().eq_ignore_ascii_case(word));
    for name in time_settings::<R>() {
        if let Some(value) = values.get_mut(name).filter(|value| !is_never(value)) {
            *value = format_optional_instant(parse(name, value)?);
        }
    }
    Ok(())
}

/// Times that users enter are deadlines.
fn require_future(name: &str, at: Option<i64>, now: i64) -> Result<i64, ApiError> {
    let passed = || StoreError::field(name, "this time has passed; enter a later time, or none").into();
    at.filter(|at| *at > now).ok_or_else(passed)
}
