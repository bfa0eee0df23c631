//! Checks the extraction, and the catalogues against the source.

use crate::template::{Message, Template};
use elpis_i18n::{Language, Piece, pieces};
use polib::message::MessageView;
use std::collections::BTreeSet;

fn placeholders(text: &str) -> Vec<&str> {
    let name =
        |piece| if let Piece::Placeholder(name) = piece { Some(name.trim_start_matches('+')) } else { None };
    pieces(text).filter_map(name).collect()
}

/// Returns what is wrong with the translation of a message.
fn fault(message: &Message, entry: Option<&dyn MessageView>, plural_forms: usize) -> Option<&'static str> {
    let Some(entry) = entry.filter(|entry| entry.is_translated() && !entry.is_fuzzy()) else {
        return Some("untranslated");
    };
    let is_in_script = message.files.iter().any(|file| file.ends_with(".js"));
    if (entry.extracted_comments().contains("pattern"), entry.source().contains(".js"))
        != (message.is_pattern, is_in_script)
    {
        return Some("outdated comments");
    }
    let forms = entry.msgstr_plural().cloned().unwrap_or_else(|_| vec![entry.msgstr().unwrap().to_owned()]);
    let mut known = BTreeSet::from_iter(placeholders(&message.id));
    if let Some(plural) = &message.plural {
        known.extend(placeholders(plural).into_iter().chain(["count"]));
        if forms.len() != plural_forms {
            return Some("wrong number of plural forms");
        }
    }
    forms.iter().map(|form| placeholders(form)).find_map(|used| {
        let position = |name: &str| used.iter().position(|one| *one == name);
        if used.iter().any(|name| !known.contains(name)) {
            Some("unknown placeholder")
        } else if !message.is_pattern
            && message.plural.is_none()
            && known.iter().any(|name| position(name).is_none())
        {
            Some("missing placeholder")
        } else {
            used.iter()
                .any(|end| end.strip_prefix('/').is_some_and(|start| position(start) > position(end)))
                .then_some("end tag before its start")
        }
    })
}

#[test]
fn catalogues_translate_every_message() {
    let template = Template::extract("../..".as_ref()).unwrap();
    let names = std::fs::read_dir("../../po").unwrap().map(|entry| entry.unwrap().file_name());
    let paths = Vec::from_iter(
        names.map(|name| format!("po/{}", name.display())).filter(|path| path.ends_with(".po")),
    );
    let files = Vec::from_iter(
        paths.iter().map(|path| (path.as_str(), &*std::fs::read(format!("../../{path}")).unwrap().leak())),
    );
    let mut faults = Vec::new();
    for (path, file) in &files {
        let catalog = polib::po_file::parse_from_reader(*file).unwrap();
        for message in &template.messages {
            let entry =
                catalog.find_message(message.context.as_deref(), &message.id, message.plural.as_deref());
            let fault = fault(message, entry, catalog.metadata.plural_rules.nplurals);
            faults.extend(fault.map(|fault| format!("{path}: {fault}: {:?}", message.id)));
        }
        faults
            .extend((catalog.count() > template.messages.len()).then(|| format!("{path}: unused messages")));
    }
    assert!(faults.is_empty(), "run scripts/translations, and then correct these:\n{}", faults.join("\n"));

    // A catalogue that the product cannot read would be named English.
    elpis_i18n::install(&files);
    let names = BTreeSet::from_iter(Language::all().map(Language::name));
    assert!(names.len() == files.len() + 1 && names.contains("Español"), "{names:?}");
}

#[test]
fn extracts_displayed_text_only() {
    let source = r#"
        /// A comment with words.
        const LABEL: &str = "Title";
        #[error("cannot read {path:?}")]
        struct Unreadable;
        fn page() {
            tracing::warn!("only for the log");
            run("SELECT name FROM tagent", "snake_case", mark("word"), count_of(n, "day"));
            Err(format!("port: {} is too large", input.port));
            html! { p class="note bad" title="A hint" { "Ask " (user.name) " to " a { "sign in" } "." code { "elpis user add" } } }
        }
        #[cfg(test)]
        mod tests { const TEXT: &str = "only for a test"; }
    "#;
    let ids = |messages: Vec<Message>| Vec::from_iter(messages.into_iter().map(|message| message.id));
    let expected = [
        "Title",
        "cannot read {path}",
        "word",
        "{count} day",
        "{port} is too large",
        "A hint",
        "Ask {name} to {a}sign in{/a}.",
    ];
    assert_eq!(ids(crate::rust::messages(source).unwrap()), expected);
    assert!(crate::rust::messages("use maud::{Markup, html};").is_err());
    let script =
        "attr('name'); tr('It\\'s {name}', { name }); trn(rows.length, \"{count} row\", \"{count} rows\")";
    assert_eq!(ids(crate::script::messages(script).unwrap()), ["It's {name}", "{count} row"]);
}
