//! Form fields that are generated from [`Setting`] definitions.

use super::{Field, FormState, Picker};
use elpis_i18n::{html, localize, tr};
use elpis_monitor::SettingValues;
use elpis_monitor::setting::{FieldType, Setting};
use maud::Html;

/// Name prefix of the hidden field that holds a setting's value at the time the page was rendered.
pub(crate) const ORIGINAL_PREFIX: &str = "was.";

/// Returns the values of the fields that the user edited, and their original values. The original values
/// reveal whether another user has changed a setting in the meantime.
pub fn changed_values(form: &SettingValues) -> (SettingValues, SettingValues) {
    let same = |a: &str, b: &str| a.replace("\r\n", "\n").trim() == b.replace("\r\n", "\n").trim();
    let edited = form.iter().filter(|(name, value)| {
        form.get(&format!("{ORIGINAL_PREFIX}{name}")).is_some_and(|original| !same(original, value))
    });
    let edited: Vec<(&String, &String)> = edited.collect();
    // In a masked input, the user cannot see that a new secret was pasted next to the placeholder.
    let entered_text = |name: &str, value: &str| {
        let had_secret = form
            .get(&format!("{ORIGINAL_PREFIX}{name}"))
            .is_some_and(|original| original == SECRET_PLACEHOLDER);
        let value = value.replace("\r\n", "\n");
        if had_secret { value.replace(SECRET_PLACEHOLDER, "") } else { value }
    };
    let values = edited.iter().map(|(name, value)| ((*name).clone(), entered_text(name, value))).collect();
    let originals = edited.iter().filter_map(|(name, _)| {
        let original = form.get(&format!("{ORIGINAL_PREFIX}{name}"))?;
        Some(((*name).clone(), original.replace("\r\n", "\n")))
    });
    // Secrets are never sent to the browser, so their original values cannot be compared.
    (values, originals.filter(|(_, original)| original != SECRET_PLACEHOLDER).collect())
}

/// Placeholder shown for a secret that is set.
const SECRET_PLACEHOLDER: &str = "(unchanged)";
/// The error at a secret field of a form that was refused for another reason.
pub const SECRET_DISCARDED: &str = "enter this again; secrets are never sent back to the browser";

impl FormState {
    /// Empties the secret fields of a rejected form, so that they are not sent back, and asks for them again.
    pub fn discard_secrets(&mut self, names: &[&str]) {
        for name in names {
            if !["", SECRET_PLACEHOLDER].contains(&self.get(name)) {
                self.set(name, "");
                if self.error_at(name).is_none() {
                    self.add_error(name, SECRET_DISCARDED);
                }
            }
        }
    }

    /// Renders the field for one setting, with the input that fits its type.
    pub fn setting<T>(&self, setting: &Setting<T>, object: &T) -> Html {
        self.setting_of(setting, object, |field| default_input(setting, field))
    }

    /// Renders the field for one setting of an object, with a custom input.
    pub fn setting_of<T>(
        &self,
        setting: &Setting<T>,
        object: &T,
        input: impl FnOnce(Field<'_>) -> Html,
    ) -> Html {
        let setting = Setting { field_type: setting.type_for(object), ..*setting };
        self.setting_with(&setting, &(setting.get)(object), input)
    }

    /// Renders the field for one setting whose stored value is `current`, with a custom input.
    pub fn setting_with<T>(
        &self,
        setting: &Setting<T>,
        current: &str,
        input: impl FnOnce(Field<'_>) -> Html,
    ) -> Html {
        let has_secret = setting.field_type.hides(current);
        let current = if has_secret { SECRET_PLACEHOLDER } else { &setting.field_type.mask(current) };
        let original_name = format!("{ORIGINAL_PREFIX}{}", setting.name);
        let hint = format!("{}.", localize(setting.help));
        html! {
            input type="hidden" name=(original_name) value=(current);
            (input(self.field(setting.name, tr(setting.label)).hint(&hint).default(current)))
        }
    }
}

/// Renders the input that fits a setting's type.
pub fn default_input<T>(setting: &Setting<T>, field: Field<'_>) -> Html {
    match (setting.field_type, setting.name) {
        (FieldType::Boolean, _) => field.checkbox(),
        (FieldType::Choice(choices), _) => field.select(choices.iter().map(|choice| (choice, tr(choice)))),
        (FieldType::Language, _) => field.language(tr("Default")),
        (FieldType::Multiline | FieldType::SensitiveMultiline, _) => field.multiline(),
        (FieldType::Number, _) => field.number(),
        (FieldType::Secret, _) => field.secret(),
        (FieldType::Sensitive | FieldType::Url(_), _) => field.text(),
        (FieldType::Text, "group") => field.picker(Picker::Group),
        (FieldType::Text, "agent") => field.picker(Picker::Agent),
        (FieldType::Text, "module") => field.picker(Picker::ModuleName),
        (FieldType::Text | FieldType::Duration | FieldType::Time | FieldType::Range, _) => field.text(),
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
            ("c", "(unchanged)new"),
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
