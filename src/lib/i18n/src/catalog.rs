//! The translations of one language, read from a PO file.

use crate::patterns::Patterns;
use crate::plural_rule::PluralRule;
use std::collections::HashMap;
use std::io::Read;

/// Returns the key of a message with a context, as in gettext's binary catalogues.
pub(crate) fn key(context: &str, text: &str) -> String {
    format!("{context}\u{4}{text}")
}

/// Returns the name of a PO file's language, without parsing the file's other entries.
pub(crate) fn language_name(file: &[u8]) -> Option<&str> {
    let (_, entry) = str::from_utf8(file).ok()?.split_once("\nmsgctxt \"name of this language\"")?;
    let name = entry.lines().find_map(|line| line.strip_prefix("msgstr "))?.trim().trim_matches('"');
    (!name.is_empty()).then_some(name)
}

#[derive(Debug)]
pub(crate) struct Catalog {
    /// The plural forms of each message, or its only translation.
    pub(crate) messages: HashMap<String, Vec<String>>,
    /// The keys of the messages that scripts use.
    pub(crate) script_keys: Vec<String>,
    pub(crate) patterns: Patterns,
    pub(crate) plural_rule: PluralRule,
}

impl Catalog {
    pub(crate) fn parse(file: &[u8]) -> Result<Catalog, String> {
        // polib panics if the first line is an empty comment, which translation editors write.
        let file = b"# \n".chain(file.strip_prefix("\u{feff}".as_bytes()).unwrap_or(file));
        let file = polib::po_file::parse_from_reader(file).map_err(|error| error.to_string())?;
        let rule = &file.metadata.plural_rules.expr;
        let plural_rule = PluralRule::parse(rule).ok_or_else(|| format!("invalid Plural-Forms: {rule}"))?;
        let (mut messages, mut script_keys, mut patterns) = (HashMap::new(), Vec::new(), Patterns::default());
        for message in file.messages().filter(|one| one.is_translated() && !one.is_fuzzy()) {
            let id = message.msgid();
            let key = message.msgctxt().map_or_else(|| id.to_owned(), |context| key(context, id));
            if message.source().contains(".js") {
                script_keys.push(key.clone());
            }
            if message.extracted_comments().contains("pattern") {
                [id].into_iter().chain(message.msgid_plural()).for_each(|english| patterns.add(english, id));
            }
            let only = || message.msgstr().into_iter().map(str::to_owned).collect();
            messages.insert(key, message.msgstr_plural().cloned().unwrap_or_else(|_| only()));
        }
        Ok(Catalog { messages, script_keys, patterns, plural_rule })
    }

    /// Returns a plural form of a message, or the last one that it has.
    pub(crate) fn get(&self, key: &str, form: usize) -> Option<&str> {
        let forms = self.messages.get(key)?;
        forms.get(form).or(forms.last()).map(String::as_str)
    }

    /// Returns the plural form for a formatted count. Anything but a whole number takes that of 2.
    pub(crate) fn form(&self, count: &str) -> usize {
        self.plural_rule.form(count.trim_start_matches('-').parse().unwrap_or(2))
    }
}
