//! Translates plugins and their checks. The source's command line only selects, by its file name, a plugin that is built in
//! or that an operator has uploaded.

use super::CheckDraft;
use super::macros::Macros;
use crate::{Context, Item, Kind, Row};
use elpis_i18n::mark;
use elpis_monitor::plugin::{arguments, builtin_plugin, secrets, validate_name};
use serde_json::Value;

const PLUGIN: Kind = Kind(mark("plugin"));
const INTERPRETERS: [&str; 8] = ["bash", "env", "perl", "php", "python", "python3", "ruby", "sh"];
/// The options of built-in plugins that take a password.
const PASSWORD_OPTIONS: [(&str, &[&str]); 3] = [
    ("check_http", &["-a", "-b", "--auth", "--proxy-auth"]),
    ("check_nt", &["-s", "--secret"]),
    ("check_smtp", &["-P", "--authpass"]),
];
const NEEDS_SHELL: &str = "The plugin's command line needs a shell. Put it in a script, upload that with `elpis plugin add`, and add the check manually.";
const HAS_SECRET: &str = "Its arguments contain a password or community, which arguments cannot protect. Upload a plugin that reads \
    ELPIS_PLUGIN_PASSWORD, and add the check manually. If an earlier import brought the check, change that secret.";

/// Accounts for the rows of `tplugin`.
pub(in crate::inventory) fn translate(context: Context<'_>) -> Vec<Item> {
    let translate = |row: &Row| {
        let item = Item::new(PLUGIN, row.int("id"), row.text("name"));
        match resolve(context, row, &command_line(row)) {
            Ok(_) => item,
            Err(why) => item.skipped(why),
        }
    };
    context.source.table("tplugin").rows().map(translate).collect()
}

pub(super) fn uploaded<'a>(context: Context<'a>, name: &str) -> Option<&'a Value> {
    context.catalog.existing_items("plugins").iter().find(|plugin| plugin["name"] == name)
}

fn command_line(plugin: &Row) -> String {
    format!("{} {}", plugin.text("execute").trim(), plugin.text("parameters").trim())
}

/// Returns the name of the plugin in Elpis, and its arguments.
fn resolve(context: Context<'_>, plugin: &Row, line: &str) -> Result<(String, Vec<String>), String> {
    let mut words = shell_words(line).ok_or(NEEDS_SHELL)?.into_iter();
    let mut files = words.by_ref().map(|path| path.rsplit('/').next().unwrap_or_default().to_owned());
    let name = files.find(|file| !INTERPRETERS.contains(&file.as_str()));
    let name = name.filter(|name| validate_name(name).is_ok()).ok_or(NEEDS_SHELL)?;
    if builtin_plugin(&name).is_none() && uploaded(context, &name).is_none() {
        let option = if plugin.flag("plugin_type") { " --nagios" } else { "" };
        return Err(format!(
            "The program {name} is not built in. Upload it with `elpis plugin add {name} --file FILE{option}`, and import again."
        ));
    }
    Ok((name, words.collect()))
}

/// Splits a command line as a shell does. Returns `None` if the shell would do more than that.
fn shell_words(line: &str) -> Option<Vec<String>> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    let mut chars = line.trim().chars().peekable();
    while let Some(c) = chars.next() {
        match (quote, c) {
            _ if quote == Some(c) => quote = None,
            (Some('\''), _) => word.get_or_insert_default().push(c),
            (Some(_), '$') if chars.peek() == Some(&'"') => word.get_or_insert_default().push(c),
            (_, '$' | '`') | (None, '|' | '&' | ';' | '<' | '>' | '(' | ')' | '\n') => return None,
            (None, '#' | '~') if word.is_none() => return None,
            (_, '\\') => {
                let escaped = chars.next_if(|next| quote.is_none() || "\"\\$`".contains(*next));
                word.get_or_insert_default().push(escaped.unwrap_or(c));
            }
            (None, '"' | '\'') => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            (None, ' ' | '\t') => words.extend(word.take()),
            _ => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    quote.is_none().then_some(words)
}

/// Returns the words that look like macros, except those that Elpis replaces when the check runs.
fn unknown_macros(line: &str) -> impl Iterator<Item = &str> {
    let words = line.split(|c: char| !c.is_alphanumeric() && c != '_');
    let macros = words.filter(|word| word.len() > 2 && word.starts_with('_') && word.ends_with('_'));
    macros.filter(|name| !["_address_", "_interval_"].contains(name))
}

impl CheckDraft<'_> {
    pub(super) fn plugin(&mut self, context: Context<'_>, plugin: Option<&Row>) -> Result<(), String> {
        let plugin =
            plugin.ok_or("Its plugin was deleted in Pandora FMS. Choose another there, and import again.")?;
        // Elpis replaces these when the check runs.
        self.macros.define("_address_", "_address_".to_owned());
        if matches!(self.row.raw("ip_target"), "" | "auto") {
            self.macros.define("_target_ip_", "_address_".to_owned());
        }
        let (line, has_hidden_field) =
            Macros::of_plugin([plugin, self.row]).replace(&command_line(plugin))?;
        let (line, has_secret) = self.macros.expand(&line)?;
        if has_hidden_field || has_secret {
            return Err(HAS_SECRET.to_owned());
        }
        let (name, words) = resolve(context, plugin, &line)?;
        let mut options =
            PASSWORD_OPTIONS.iter().filter(|(one, _)| *one == name).flat_map(|(_, options)| *options);
        if let Some(option) = options.find(|option| words.iter().any(|word| word.starts_with(**option))) {
            return Err(format!(
                "Its option {option} takes a password, which every user would see. Add the check manually, with \
                 --extra-opts=@/dev/stdin and that option in its input."
            ));
        }
        let joined = arguments::join(&Vec::from_iter(words.iter().map(String::as_str)));
        if secrets::contains_password(secrets::Plugin::named(&name), &joined) {
            return Err(HAS_SECRET.to_owned());
        }
        if uploaded(context, &name).is_none() {
            arguments::refuse_option_files(&words).map_err(|why| super::refusal(&why))?;
        }
        for name in unknown_macros(&line) {
            self.item.differs(format!(
                "Its arguments contain {name}, which is not translated. If that is a macro, enter its value."
            ));
        }
        self.draft.set(self.item, "timeout", plugin.raw("max_timeout"));
        self.set_expanded("target", "auto", false)?;
        self.set_expanded("plugin", &name, false)?;
        self.set_expanded("plugin_arguments", &joined, false)
    }
}

#[cfg(test)]
mod tests {
    use super::shell_words;

    #[test]
    fn only_quoting_is_interpreted() {
        let words = shell_words(r#" a  'b | $c' "d \"e\" \d$" f\ g '' "#).unwrap();
        assert_eq!(words, ["a", "b | $c", r#"d "e" \d$"#, "f g", ""]);
        for line in ["a | b", "a; b", "a > b", "a `b`", "a \"$(b)\"", "a $B", "a 'b", "a\nb", "a # b"] {
            assert_eq!(shell_words(line), None, "{line}");
        }
    }
}
