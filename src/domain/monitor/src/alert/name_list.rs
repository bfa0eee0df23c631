//! The syntax of the lists that select agents and modules (docs/reference/tags.md, "Select agents and modules").
//!
//! An entry is either plain, such as `disk*`, or quoted, such as `exact:"Disk, C" on "web-1"`. Quotes are ordinary
//! characters in a plain entry, which is why a quoted one has a prefix. A plain entry may also be a
//! [condition on tags](TagCondition), such as `tag:env:prod`.

use crate::Agent;
use crate::tags::{ModuleRef, ReportedTags, TagCondition};

const EXACT_PREFIX: &str = "exact:";
/// The prefixes that have a meaning where a list is accepted.
const RESERVED_PREFIXES: [&str; 3] = [EXACT_PREFIX, "policy:", "id:"];

/// One entry of a list.
#[derive(Clone, Debug)]
pub struct Entry<'a> {
    /// The entry as it is written.
    pub text: &'a str,
    /// The texts between the wildcards of a quoted entry; `None` = the entry is plain.
    parts: Option<Vec<String>>,
    /// The name of the only agent to whose modules the entry applies.
    pub agent: Option<String>,
}

impl<'a> Entry<'a> {
    fn plain(text: &'a str) -> Entry<'a> {
        Entry { text, parts: None, agent: None }
    }

    /// Returns whether the entry matches a name. `agent` is the name of a module's agent, and otherwise empty.
    pub fn matches(&self, name: &str, agent: &str) -> bool {
        let Some(parts) = &self.parts else { return matches_wildcard(self.text, name) };
        self.agent.as_ref().is_none_or(|only| only == agent)
            && matches_parts(parts.iter().map(String::as_str), name)
    }

    /// Returns the entry's condition on tags, if it is one.
    pub fn tag_condition(&self) -> Option<TagCondition> {
        TagCondition::parse_entry(self.text)
    }

    /// Returns whether the entry selects an agent that has this alias. An agent chooses its names, so they never meet
    /// a condition on tags.
    pub fn selects_agent(&self, agent: &Agent, alias: &str) -> bool {
        match self.tag_condition() {
            Some(condition) => condition.matches_agent(&agent.tags),
            None => self.matches(&agent.name, "") || self.matches(alias, ""),
        }
    }

    /// Returns whether the entry selects a module. A condition on tags also matches as a name, as it did in 0.3.0,
    /// unless it requires an alert tag: an agent chooses the names of its modules.
    pub fn selects_module(&self, agent: &Agent, module: ModuleRef<'_>, reported: ReportedTags) -> bool {
        let Some(condition) = self.tag_condition() else { return self.matches(module.name, &agent.name) };
        let has_tags = match module.name {
            "" => condition.matches_every_module(&agent.tags),
            _ => condition.matches_module(&agent.tags, &module.tags(), reported),
        };
        has_tags || (!condition.requires_alert_tag() && self.matches(module.name, &agent.name))
    }

    /// Returns the texts between the wildcards.
    pub fn parts(&self) -> Vec<&str> {
        match &self.parts {
            Some(parts) => parts.iter().map(String::as_str).collect(),
            None => self.text.split('*').collect(),
        }
    }

    /// Returns the entry for another name, with the same quoting and agent.
    pub fn with_name(&self, name: &str) -> String {
        if self.is_quoted() { quoted_entry(&[name], self.agent.as_deref()) } else { entry_for(name) }
    }

    /// Returns whether the entry can select objects of different names.
    pub(super) fn has_wildcard(&self) -> bool {
        self.parts().len() > 1 || self.tag_condition().is_some()
    }

    pub(super) fn is_quoted(&self) -> bool {
        self.parts.is_some()
    }
}

/// Reads a text in quotes, and returns it with what follows.
fn read_quoted(input: &str) -> Option<(String, &str)> {
    let (mut text, mut rest) = (String::new(), input.strip_prefix('"')?);
    loop {
        let (part, after) = rest.split_once('"')?;
        text += part;
        let Some(after) = after.strip_prefix('"') else { return Some((text, after)) };
        text.push('"');
        rest = after;
    }
}

/// Reads a quoted entry, and returns it with the following entries.
fn read_exact(list: &str) -> Option<(Entry<'_>, &str)> {
    let (mut parts, mut rest) = (Vec::new(), list.strip_prefix(EXACT_PREFIX)?);
    loop {
        let (part, after) = read_quoted(rest).unwrap_or((String::new(), rest));
        parts.push(part);
        rest = after;
        let Some(after) = rest.strip_prefix('*') else { break };
        rest = after;
    }
    let qualifier = rest.trim_start().strip_prefix("on").map(str::trim_start).and_then(read_quoted);
    let (agent, rest) = qualifier.map_or((None, rest), |(agent, after)| (Some(agent), after));
    let text = list.strip_suffix(rest).filter(|text| text.contains('"'))?;
    let rest = if rest.trim().is_empty() { "" } else { rest.trim_start().strip_prefix(',')? };
    Some((Entry { text, parts: Some(parts), agent }, rest))
}

/// Reads the first entry, which may be empty, and returns it with the following ones.
fn read_entry(list: &str) -> Option<(Entry<'_>, &str)> {
    let list = Some(list.trim_start()).filter(|list| !list.is_empty())?;
    read_exact(list).or_else(|| {
        let (text, rest) = list.split_once(',').unwrap_or((list, ""));
        Some((Entry::plain(text.trim_end()), rest))
    })
}

/// Returns the entries of a list.
pub fn entries(list: &str) -> impl Iterator<Item = Entry<'_>> {
    let all = std::iter::successors(read_entry(list), |(_, rest)| read_entry(rest));
    all.map(|(entry, _)| entry).filter(|entry| !entry.text.is_empty())
}

/// Returns the text before the first quoted entry as one entry, if it has commas. They may be part of a name.
pub fn unsplit(list: &str) -> Option<Entry<'_>> {
    let end = list
        .match_indices(',')
        .map(|(at, _)| at)
        .find(|at| read_exact(list[at + 1..].trim_start()).is_some());
    let text = &list[..end.unwrap_or(list.len())];
    (text.contains(',') && read_exact(list).is_none() && !has_tags(text)).then(|| Entry::plain(text))
}

/// Like [`entries`], but starts with the [`unsplit`] text if that passes a test, and none of its parts does.
pub fn entries_joining(list: &str, is_name: impl Fn(&Entry<'_>) -> bool) -> Vec<Entry<'_>> {
    let whole =
        unsplit(list).filter(|whole| is_name(whole) && !entries(whole.text).any(|part| is_name(&part)));
    let parts = whole.as_ref().map_or(0, |whole| entries(whole.text).count());
    whole.into_iter().chain(entries(list).skip(parts)).collect()
}

/// Returns whether a list has a condition on tags.
pub fn has_tags(list: &str) -> bool {
    list.contains("tag:") && entries(list).any(|entry| entry.tag_condition().is_some())
}

/// Returns advice if a list probably does not select the tags that its author means. `unmatched` are its entries that
/// match nothing. Such a list is not refused, because a name may contain any text.
pub fn advice(list: &str, unmatched: &[String]) -> Option<&'static str> {
    let is_malformed = |entry: &Entry<'_>| {
        entry.tag_condition().is_none()
            && !entry.is_quoted()
            && entry.text.to_lowercase().contains("tag:")
            && unmatched.iter().any(|text| text == entry.text)
    };
    let excludes =
        |entry: Entry<'_>| entry.tag_condition().is_some_and(|condition| condition.only_excludes());
    if entries(list).any(|entry| is_malformed(&entry)) {
        Some("write tags like \"tag:a and not tag:b\", and separate alternatives and names with commas")
    } else if entries(list).nth(1).is_some() && entries(list).any(excludes) {
        Some(
            "an entry with only \"not tag:\" adds all objects without that tag; to exclude some, write \"tag:a and not tag:b\"",
        )
    } else {
        None
    }
}

/// Returns the [`advice`] for any of the lists as a warning, without knowing what they match; empty = there is none.
pub fn tag_warning(lists: &[&str]) -> String {
    let find = |list: &&str| advice(list, &Vec::from_iter(entries(list).map(|entry| entry.text.to_owned())));
    lists.iter().find_map(find).map(|advice| format!("Warning: {advice}")).unwrap_or_default()
}

/// Returns whether a list is empty or has an entry that passes a test.
pub fn any(list: &str, test: impl Fn(&Entry<'_>) -> bool) -> bool {
    list.is_empty() || entries(list).chain(unsplit(list)).any(|entry| test(&entry))
}

/// Returns whether a list is empty or [matches](Entry::matches) a name.
pub fn matches(list: &str, name: &str, agent: &str) -> bool {
    any(list, |entry| entry.matches(name, agent))
}

/// Returns the entries that match nothing, except for the parts of a name with commas.
pub fn unmatched(list: &str, has_match: impl Fn(&Entry<'_>) -> bool) -> Vec<&str> {
    let parts = unsplit(list).filter(&has_match).map_or(0, |name| entries(name.text).count());
    entries(list).skip(parts).filter(|entry| !has_match(entry)).map(|entry| entry.text).collect()
}

/// Returns the entry that selects a name. It is quoted only if it has to be.
pub fn entry_for(name: &str) -> String {
    pattern_for(&[name])
}

/// Like [`entry_for`], with a wildcard between each two parts.
pub fn pattern_for(parts: &[&str]) -> String {
    let plain = parts.join("*");
    let is_ambiguous = plain.trim() != plain
        || has_tags(&plain)
        || parts.iter().any(|part| part.contains([',', '*']))
        || RESERVED_PREFIXES.iter().any(|prefix| plain.starts_with(prefix));
    if is_ambiguous { quoted_entry(parts, None) } else { plain }
}

/// Returns the entry that selects exactly this name, including its case.
pub fn exact(name: &str) -> String {
    quoted_entry(&[name], None)
}

/// Reads what [`exact`] has written, and returns the name with what follows.
pub(super) fn read_exact_name(input: &str) -> Option<(String, &str)> {
    read_quoted(input.strip_prefix(EXACT_PREFIX)?)
}

/// Returns a quoted entry with a wildcard between each two parts. `agent` limits it to the modules of the agent with
/// that name.
pub fn quoted_entry(parts: &[&str], agent: Option<&str>) -> String {
    let quote = |text: &str| {
        if text.is_empty() { String::new() } else { format!("\"{}\"", text.replace('"', "\"\"")) }
    };
    let parts: Vec<String> = parts.iter().copied().map(quote).collect();
    let qualifier = agent.map(|agent| format!(" on {}", quote(agent))).unwrap_or_default();
    format!("{EXACT_PREFIX}{}{qualifier}", parts.join("*"))
}

/// Returns whether a name matches a pattern in which `*` stands for any text, ignoring case.
pub fn matches_wildcard(pattern: &str, name: &str) -> bool {
    matches_parts(pattern.to_lowercase().split('*'), &name.to_lowercase())
}

/// Returns whether a name consists of these parts, with any text between them.
pub fn matches_parts<'a>(mut parts: impl DoubleEndedIterator<Item = &'a str>, name: &str) -> bool {
    let Some(rest) = name.strip_prefix(parts.next().unwrap_or_default()) else { return false };
    let Some(last) = parts.next_back() else { return rest.is_empty() };
    parts.try_fold(rest, |rest, part| Some(rest.split_once(part)?.1)).is_some_and(|rest| rest.ends_with(last))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_selects_only_its_name() {
        let names = [
            "a",
            "b",
            "a, b",
            "a,b",
            "a*",
            "*",
            "a?",
            "!a",
            "\"a\"",
            "\"",
            "a\", \"b",
            "C:\\",
            "C:\\,",
            " a",
            "a ",
            ",",
            "exact:\"a\"",
            "exact:\"a",
            "policy:a",
            "a*\" on \"b",
            "é, ü",
        ];
        for name in names {
            for list in [entry_for(name), format!("x, {}, y", entry_for(name)), quoted_entry(&[name], None)] {
                let selected: Vec<&str> = names.into_iter().filter(|one| matches(&list, one, "")).collect();
                assert_eq!(selected, [name], "{list}");
            }
        }
    }

    #[test]
    fn likely_mistakes_with_tags_get_advice() {
        for (list, start) in [
            ("tag:a or tag:b", "write tags"),
            ("tag:a, !tag:b", "write tags"),
            ("TAG:a", "write tags"),
            ("tag:a, not tag:b", "an entry with only"),
        ] {
            let unmatched: Vec<String> = entries(list).map(|entry| entry.text.to_owned()).collect();
            assert!(advice(list, &unmatched).unwrap().starts_with(start), "{list}");
            assert!(tag_warning(&["", list]).contains(start), "{list}");
        }
        assert_eq!(tag_warning(&["web-*", "tag:a and not tag:b"]), "");
        for list in ["not tag:b", "web-1, tag:a and not tag:b", "Tag: Boiler"] {
            assert_eq!(advice(list, &[]), None, "{list}");
        }
    }

    #[test]
    fn plain_and_quoted_entries_combine() {
        for (list, name, is_match) in [
            ("\"a\"", "\"A\"", true),
            ("\"a\"", "a", false),
            ("C:\\*", "c:\\temp", true),
            ("exact:*", "exact:a", true),
            ("exact:*", "a", false),
            ("exact:\"a, b", "b", true),
            ("Disk, C", "disk, c", true),
            ("Disk, C, exact:\"x\"", "disk, c", true),
            ("exact:\"a\"", "A", false),
            ("exact:\"a\" on \"web\" , b", "a", true),
            ("exact:\"a\" on \"db\", b", "a", false),
            (&pattern_for(&["a, b [", ""]), "a, b [1]", true),
            (&pattern_for(&["", "*"]), "a*", true),
            (&pattern_for(&["", "*"]), "ab", false),
        ] {
            assert_eq!(matches(list, name, "web"), is_match, "{list} and {name}");
        }
        assert_eq!(unmatched("a, b, exact:\"c,d\"", |entry| entry.matches("a, b", "")), ["exact:\"c,d\""]);
    }
}
