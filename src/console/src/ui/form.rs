//! Renders settings as a form: the label above each field, the hint below it, and an error both at its field
//! and in a summary. Input is preserved after an error.

use elpis_monitor::SettingValues;
use elpis_monitor::setting::{FieldType, Setting};
use maud::{Markup, html};

/// Name prefix of the hidden field that holds a setting's value at the time the page was rendered.
const ORIGINAL_PREFIX: &str = "was.";

/// Returns the values of the fields that the user edited, and their original values. The original values
/// reveal whether another user has changed a setting in the meantime.
pub(crate) fn changed_values(form: &SettingValues) -> (SettingValues, SettingValues) {
    let same = |a: &str, b: &str| a.replace("\r\n", "\n").trim() == b.replace("\r\n", "\n").trim();
    let edited = form.iter().filter(|(name, value)| {
        form.get(&format!("{ORIGINAL_PREFIX}{name}")).is_some_and(|original| !same(original, value))
    });
    let edited: Vec<(&String, &String)> = edited.collect();
    let values = edited.iter().map(|(name, value)| ((*name).clone(), value.replace("\r\n", "\n"))).collect();
    let originals = edited.iter().filter_map(|(name, _)| {
        let original = form.get(&format!("{ORIGINAL_PREFIX}{name}"))?;
        Some(((*name).clone(), original.replace("\r\n", "\n")))
    });
    // Secrets are never sent to the browser, so their original values cannot be compared.
    (values, originals.filter(|(_, original)| original != SECRET_PLACEHOLDER).collect())
}

/// Placeholder shown for a secret that is set.
const SECRET_PLACEHOLDER: &str = "(unchanged)";

/// Returns whether an error refers to the setting `name`: the name either starts the message or follows the
/// name of the setting's object.
fn error_refers_to(error: &str, name: &str) -> bool {
    error.starts_with(&format!("{name}: ")) || error.contains(&format!(": {name}: "))
}

/// Renders the reason why the form was not saved, with a link to the invalid field.
pub(crate) fn error_summary<T>(settings: &'static [Setting<T>], error: &str) -> Markup {
    let field = settings.iter().find(|setting| error_refers_to(error, setting.name));
    html! {
        @if !error.is_empty() {
            div.note.bad role="alert" {
                strong { "Not saved. " }
                @if let Some(field) = field { a href={"#f-" (field.name)} { (field.label) } ": " }
                (error)
            }
        }
    }
}

/// Renders a field for each setting that applies to `object`. `input` holds the values last submitted.
/// `error` is the reason why they were not saved, or empty.
pub(crate) fn fields<T>(
    settings: &'static [Setting<T>],
    object: &T,
    input: &SettingValues,
    error: &str,
) -> Markup {
    html! { @for setting in settings.iter().filter(|one| (one.applies_to)(object)) { (field(setting, &(setting.get)(object), input, error)) } }
}

/// Renders the form field for one setting.
pub(crate) fn field<T>(setting: &Setting<T>, current: &str, input: &SettingValues, error: &str) -> Markup {
    let has_secret = setting.field_type == FieldType::Secret && !current.is_empty();
    let current = if has_secret { SECRET_PLACEHOLDER } else { current };
    let value = input.get(setting.name).map_or(current, String::as_str);
    let (id, hint) = (format!("f-{}", setting.name), format!("h-{}", setting.name));
    let invalid = error_refers_to(error, setting.name).then_some("true");
    html! {
        div.field {
            label for=(id) { (setting.label) }
            input type="hidden" name={(ORIGINAL_PREFIX) (setting.name)} value=(current);
            @match setting.field_type {
                FieldType::Boolean => { select id=(id) name=(setting.name) aria-describedby=(hint) aria-invalid=[invalid] {
                    @for choice in ["no", "yes"] { option value=(choice) selected[value == choice] { (choice) } }
                } }
                FieldType::Choice(choices) => { select id=(id) name=(setting.name) aria-describedby=(hint) aria-invalid=[invalid] {
                    @for choice in choices { option value=(choice) selected[value == *choice] { (choice) } }
                } }
                FieldType::Multiline => { textarea id=(id) name=(setting.name) rows="3" maxlength="16000" aria-describedby=(hint) aria-invalid=[invalid] { (value) } }
                FieldType::Number => { input id=(id) name=(setting.name) value=(value) inputmode="numeric" maxlength="20" autocomplete="off" aria-describedby=(hint) aria-invalid=[invalid]; }
                FieldType::Text | FieldType::Duration | FieldType::Time | FieldType::Range | FieldType::Secret => { input id=(id) name=(setting.name) value=(value) maxlength="16000" autocomplete="off" spellcheck="false" aria-describedby=(hint) aria-invalid=[invalid]; }
            }
            small id=(hint) { (setting.help) "." }
        }
    }
}

/// Renders the fields of a bulk edit: the setting to change, and its new value.
pub(crate) fn bulk_edit_fields<T>(settings: &'static [Setting<T>], input: &SettingValues) -> Markup {
    let selected = input.get("setting").map_or("", String::as_str);
    html! {
        div.field {
            label for="setting" { "Setting" }
            select #setting name="setting" { @for setting in settings.iter().filter(|setting| setting.name != "name") {
                option value=(setting.name) selected[selected == setting.name] { (setting.label) }
            } }
        }
        div.field {
            label for="value" { "New value" }
            input #value name="value" value=(input.get("value").map_or("", String::as_str)) maxlength="16000" autocomplete="off" spellcheck="false" aria-describedby="value-help";
            small #value-help { "Use the same format as on the settings page. For boolean settings, enter yes or no." }
        }
        details { summary { "Accepted values" } dl.facts { @for setting in settings.iter().filter(|setting| setting.name != "name") {
            dt { (setting.label) } dd { (setting.help) "." }
        } } }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn returns_only_edited_fields() {
        let form: SettingValues = [
            ("a", "1"),
            ("was.a", "1"),
            ("b", "x\r\ny"),
            ("was.b", "x"),
            ("c", "new"),
            ("was.c", SECRET_PLACEHOLDER),
            ("csrf", "k"),
        ]
        .into_iter()
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect();
        let (values, originals) = changed_values(&form);
        assert_eq!(values, [("b".to_owned(), "x\ny".to_owned()), ("c".to_owned(), "new".to_owned())].into());
        assert_eq!(originals, [("b".to_owned(), "x".to_owned())].into());
    }
}
