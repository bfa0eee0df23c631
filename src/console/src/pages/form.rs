//! Renders settings as a form: the label above each field, the hint below it, and an error both at its field
//! and in a summary. Input is preserved after an error.

use elpis_monitor::Wanted;
use elpis_monitor::setting::{Setting, Typed};
use maud::{Markup, html};

/// Name prefix of the hidden field that holds a setting's value at the time the page was rendered.
const WAS: &str = "was.";

/// Returns the values of the fields that the user edited, and their original values. The original values
/// reveal whether another user has changed a setting in the meantime.
pub(crate) fn changed(form: &Wanted) -> (Wanted, Wanted) {
    let same = |a: &str, b: &str| a.replace("\r\n", "\n").trim() == b.replace("\r\n", "\n").trim();
    let other = form
        .iter()
        .filter(|(name, value)| form.get(&format!("{WAS}{name}")).is_some_and(|was| !same(was, value)));
    let other: Vec<(&String, &String)> = other.collect();
    let wanted = other.iter().map(|(name, value)| ((*name).clone(), value.replace("\r\n", "\n"))).collect();
    let stood = other.iter().filter_map(|(name, _)| {
        let was = form.get(&format!("{WAS}{name}"))?;
        Some(((*name).clone(), was.replace("\r\n", "\n")))
    });
    // Secrets are never sent to the browser, so their original values cannot be compared.
    (wanted, stood.filter(|(_, was)| was != SECRET).collect())
}

/// Placeholder shown for a secret that is set.
const SECRET: &str = "(unchanged)";

/// Returns whether an error refers to the setting `name`: the name either starts the message or follows the
/// name of the setting's object.
fn is_about(error: &str, name: &str) -> bool {
    error.starts_with(&format!("{name}: ")) || error.contains(&format!(": {name}: "))
}

/// Renders the reason why the form was not saved, with a link to the invalid field.
pub(crate) fn summary<T>(settings: &'static [Setting<T>], error: &str) -> Markup {
    let field = settings.iter().find(|one| is_about(error, one.name));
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
pub(crate) fn fields<T>(settings: &'static [Setting<T>], of: &T, typed: &Wanted, error: &str) -> Markup {
    html! { @for setting in settings.iter().filter(|one| (one.has)(of)) { (field(setting, &(setting.get)(of), typed, error)) } }
}

/// Renders the form field for one setting.
pub(crate) fn field<T>(setting: &Setting<T>, stands: &str, typed: &Wanted, error: &str) -> Markup {
    let secret = setting.typed == Typed::Secret && !stands.is_empty();
    let stands = if secret { SECRET } else { stands };
    let value = typed.get(setting.name).map_or(stands, String::as_str);
    let (id, hint) = (format!("f-{}", setting.name), format!("h-{}", setting.name));
    let wrong = is_about(error, setting.name).then_some("true");
    html! {
        div.field {
            label for=(id) { (setting.label) }
            input type="hidden" name={(WAS) (setting.name)} value=(stands);
            @match setting.typed {
                Typed::Flag => { select id=(id) name=(setting.name) aria-describedby=(hint) aria-invalid=[wrong] {
                    @for word in ["no", "yes"] { option value=(word) selected[value == word] { (word) } }
                } }
                Typed::Choice(words) => { select id=(id) name=(setting.name) aria-describedby=(hint) aria-invalid=[wrong] {
                    @for word in words { option value=(word) selected[value == *word] { (word) } }
                } }
                Typed::Lines => { textarea id=(id) name=(setting.name) rows="3" maxlength="16000" aria-describedby=(hint) aria-invalid=[wrong] { (value) } }
                Typed::Number => { input id=(id) name=(setting.name) value=(value) inputmode="numeric" maxlength="20" autocomplete="off" aria-describedby=(hint) aria-invalid=[wrong]; }
                Typed::Text | Typed::Duration | Typed::Time | Typed::Range | Typed::Secret => { input id=(id) name=(setting.name) value=(value) maxlength="16000" autocomplete="off" spellcheck="false" aria-describedby=(hint) aria-invalid=[wrong]; }
            }
            small id=(hint) { (setting.help) "." }
        }
    }
}

/// Renders the fields of a bulk edit: the setting to change, and its new value.
pub(crate) fn one_for_all<T>(settings: &'static [Setting<T>], typed: &Wanted) -> Markup {
    let chosen = typed.get("setting").map_or("", String::as_str);
    html! {
        div.field {
            label for="setting" { "Setting" }
            select #setting name="setting" { @for one in settings.iter().filter(|one| one.name != "name") {
                option value=(one.name) selected[chosen == one.name] { (one.label) }
            } }
        }
        div.field {
            label for="value" { "New value" }
            input #value name="value" value=(typed.get("value").map_or("", String::as_str)) maxlength="16000" autocomplete="off" spellcheck="false" aria-describedby="value-help";
            small #value-help { "Use the same format as on the settings page. For boolean settings, enter yes or no." }
        }
        details { summary { "Accepted values" } dl.facts { @for one in settings.iter().filter(|one| one.name != "name") {
            dt { (one.label) } dd { (one.help) "." }
        } } }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_was_typed_anew_is_changed() {
        let form: Wanted = [
            ("a", "1"),
            ("was.a", "1"),
            ("b", "x\r\ny"),
            ("was.b", "x"),
            ("c", "new"),
            ("was.c", SECRET),
            ("csrf", "k"),
        ]
        .into_iter()
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect();
        let (wanted, stood) = changed(&form);
        assert_eq!(wanted, [("b".to_owned(), "x\ny".to_owned()), ("c".to_owned(), "new".to_owned())].into());
        assert_eq!(stood, [("b".to_owned(), "x".to_owned())].into());
    }
}
