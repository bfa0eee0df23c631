//! Components of the pages that edit or delete one agent or module.

use super::form::{self, Field, FormState, Picker};
use super::layout::View;
use crate::http::error::ApiError;
use elpis_i18n::{html, tr};
use elpis_monitor::SettingValues;
use elpis_monitor::setting::Setting;
use elpis_store::credentials::is_only_references;
use maud::Html;

/// Maximum size of an agent or module settings form, in bytes. Each text may be long and is sent with its
/// previous value.
pub const MAX_SETTINGS_FORM_BYTES: usize = 1 << 20;

/// Renders the input for a setting of an agent or a module.
pub(super) fn setting_input<T>(setting: &Setting<T>, field: Field<'_>) -> Html {
    match setting.name {
        "parent" => field.picker(Picker::Agent),
        "cascade_module" | "safe_mode" => field.picker(Picker::ModuleName),
        _ => form::default_input(setting, field),
    }
}

/// Renders the settings that apply to `object`. Those not named in `basic` are folded away.
pub fn settings_form<T>(
    view: &View,
    (settings, basic): (&'static [Setting<T>], &[&str]),
    object: &T,
    form: &FormState,
    delete: &Html,
) -> Html {
    // Only numeric modules have a unit.
    let unit = settings
        .iter()
        .find(|one| one.name == "unit" && (one.applies_to)(object))
        .map(|one| (one.get)(object));
    let fields = |is_basic: bool| {
        html! {
            @for setting in settings.iter().filter(|one| (one.applies_to)(object) && basic.contains(&one.name) == is_basic) {
                @let current = (setting.get)(object);
                @let is_reference = setting.name == "community" && is_only_references(&current);
                (form.setting_of(setting, object, |field| match (setting.name, &unit) {
                    ("warning" | "critical", Some(unit)) => field.threshold(unit),
                    _ if is_reference => field.text(),
                    _ => setting_input(setting, field),
                }))
            }
        }
    };
    html! {
        div.cols {
            section.panel {
                header { h2 { "Settings" } }
                form.pad method="post" {
                    (form.with_summary(&html! { (fields(true)) (form::advanced(tr("Advanced settings"), &fields(false))) }))
                    (view.csrf())
                    div.tools { button.button.main disabled[!view.writable] { "Save settings" } }
                }
            }
            (delete)
        }
    }
}

pub fn delete_form(view: &View, action: &str, object_name: &str, consequences: &str) -> Html {
    html! {
        section.panel {
            header { h2 { "Delete" } }
            form.pad method="post" action=(action) {
                (view.csrf())
                p { (consequences) " This cannot be undone." }
                div.field {
                    label for="sure" { "Type " strong { (object_name) } " to confirm" }
                    input #sure name="sure" autocomplete="off" spellcheck="false" maxlength="700" required;
                }
                div.tools { button.button.danger disabled[!view.writable] { "Delete permanently" } }
            }
        }
    }
}

pub fn check_confirmation(input: &SettingValues, name: &str) -> Result<(), ApiError> {
    let confirmation = input.get("sure").map_or("", |confirmation| confirmation.trim());
    match confirmation == name.trim() {
        true => Ok(()),
        false => Err(ApiError::bad_request(format!(
            "Nothing was deleted: you entered {confirmation:?}, but the name is {name:?}."
        ))),
    }
}
