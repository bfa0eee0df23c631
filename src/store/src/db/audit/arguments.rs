//! Masks the secrets in plugins' arguments, in URLs and in the default names of checks, which earlier releases recorded. They
//! are masked when an entry is read, because rewriting it would break the hash chain. A reader who may not edit all checks
//! sees no values of an unknown plugin's arguments either.

use super::values::HIDDEN_VALUE;
use super::{AuditRow, summary};
use crate::Scope;
use crate::db::command::{AuditChange, json_ids};
use crate::db::json::parse_or_log;
use crate::db::statements::statements;
use elpis_monitor::check::definition::OMITTED_TEXT;
use elpis_monitor::check::secret_names;
use elpis_monitor::plugin::secrets::{self, Plugin};
use elpis_monitor::secret_url::UrlSecrets;
use sqlx::mysql::MySqlConnection;
use std::collections::HashMap;

/// The name of the setting with a plugin's arguments.
pub(crate) const SETTING: &str = "plugin_arguments";
/// The settings whose values are URLs.
const URL_SETTINGS: [&str; 3] = ["oauth_token_url", "s3_endpoint", "url"];

statements! {
    DETAILS = "SELECT a.id_audit, a.detail FROM JSON_TABLE(?, '$[*]' COLUMNS (id BIGINT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN taudit a ON a.id_audit=v.id";
    PLUGINS = "SELECT u.id_agent_module, CAST(u.plugin AS CHAR) FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tplugin_use u ON u.id_agent_module=v.id";
}

/// Expands to the condition of [`may_quote_secret`].
macro_rules! quoting {
    () => {
        "objects=1 AND (summary LIKE '%plugin%' OR summary LIKE '%=%' OR summary LIKE '%://%' OR summary LIKE '% send %' \
         OR summary LIKE '%template %' OR summary LIKE '%policy %')"
    };
}
pub(super) use quoting;

/// Only the summary of a single object has its name and values.
fn may_quote_secret(row: &AuditRow) -> bool {
    let parts = ["plugin", "=", "://", " send ", "template ", "policy "];
    row.objects == 1 && parts.iter().any(|part| row.summary.contains(part))
}

/// The plugins that checks run now, by module ID. The record of a change has the plugin only if that changed too.
#[derive(Default)]
pub(crate) struct Plugins(HashMap<u32, Plugin>);

impl Plugins {
    /// Reads those of the objects whose arguments were recorded.
    pub(crate) async fn read(
        c: &mut MySqlConnection,
        objects: &[&AuditChange],
    ) -> Result<Plugins, sqlx::Error> {
        let has_arguments = |object: &&&AuditChange| {
            object.changes.iter().any(|(name, ..)| name == SETTING)
                || object.values.iter().any(|(name, _)| name == SETTING)
        };
        let ids: Vec<u32> = objects.iter().filter(has_arguments).map(|object| object.id).collect();
        if ids.is_empty() {
            return Ok(Plugins::default());
        }
        let rows: Vec<(u32, String)> =
            sqlx::query_as(PLUGINS).bind(json_ids(ids.into_iter())).fetch_all(c).await?;
        Ok(Plugins(rows.into_iter().map(|(id, name)| (id, Plugin::named(&name))).collect()))
    }

    /// Returns an object's plugin before and after the recorded command.
    fn of(&self, object: &AuditChange) -> [Plugin; 2] {
        if let Some((_, before, after)) = object.changes.iter().find(|(name, ..)| name == "plugin") {
            return [Plugin::named(before), Plugin::named(after)];
        }
        let recorded =
            object.values.iter().find(|(name, _)| name == "plugin").map(|(_, name)| Plugin::named(name));
        let in_name = || secret_names::split_default(&object.name).map(|(_, name, _)| Plugin::named(name));
        [recorded.or_else(|| self.0.get(&object.id).copied()).or_else(in_name).unwrap_or(Plugin::Unnamed); 2]
    }
}

/// Returns the recorded values of an object, each with the name of its setting and whether it is the new one.
fn values_of(object: &mut AuditChange) -> Vec<(&str, &mut String, bool)> {
    let mut found = Vec::new();
    for (name, before, after) in &mut object.changes {
        found.extend([(name.as_str(), before, false), (name.as_str(), after, true)]);
    }
    for (name, value) in &mut object.values {
        found.push((name.as_str(), value, true));
    }
    found
}

/// Returns whether a recorded setting of a template or a policy may have a plugin's arguments. It is cut at a maximum length,
/// so it cannot be parsed.
fn may_have_arguments(kind: &str, setting: &str, text: &str) -> bool {
    match (kind, setting) {
        ("template", "source") => {
            text.to_ascii_lowercase().contains("plugin") || text.ends_with(OMITTED_TEXT)
        }
        // These start the values of variables, or the default name of an excluded check.
        ("policy", "templates") => text.contains(r#":{""#),
        ("policy", "members") => [r#",{""#, "=", "plugin"].iter().any(|start| text.contains(start)),
        _ => false,
    }
}

/// Masks the settings in an entry's detail, for a reader who may edit the checks in `editable`.
pub(super) fn mask_settings(affected: &mut [AuditChange], plugins: &Plugins, editable: &Scope) {
    let mask = if editable.is_all() { secrets::mask } else { secrets::conceal };
    // The check may have had an unknown plugin then.
    let none = Plugins::default();
    let plugins = if editable.is_all() { plugins } else { &none };
    for object in affected {
        let ([before, after], kind) = (plugins.of(object), object.kind.clone());
        for (setting, text, is_new) in values_of(object) {
            if setting == SETTING {
                *text = mask(if is_new { after } else { before }, text);
            } else if !editable.is_all() && may_have_arguments(&kind, setting, text) {
                HIDDEN_VALUE.clone_into(text);
            } else if URL_SETTINGS.contains(&setting) {
                *text = UrlSecrets::Parameters.mask(text);
            }
        }
    }
}

/// Masks the names in an entry's detail. This is only for display, because undoing a rename needs the whole name.
pub(super) fn mask_names(affected: &mut [AuditChange]) {
    // An incident's title is the name of a check or the text of an event.
    let mask = |name: &str| secret_names::mask_quoted(&secret_names::mask(name));
    for object in affected {
        object.name = mask(&object.name);
        for (setting, name, _) in values_of(object) {
            if ["name", "title"].contains(&setting) {
                *name = mask(name);
            }
        }
    }
}

/// Returns an entry's detail without secrets, or `None` if it has none.
pub(crate) fn masked(
    stored: &[AuditChange],
    plugins: &Plugins,
    editable: &Scope,
) -> Option<Vec<AuditChange>> {
    let mut masked = stored.to_vec();
    mask_settings(&mut masked, plugins, editable);
    mask_names(&mut masked);
    (masked != stored).then_some(masked)
}

/// Returns the masked summaries of those entries that have a secret, by ID.
pub(super) async fn masked_summaries(
    c: &mut MySqlConnection,
    rows: &[AuditRow],
    editable: &Scope,
) -> Result<HashMap<u64, String>, sqlx::Error> {
    let ids: Vec<u64> = rows.iter().filter(|row| may_quote_secret(row)).map(|row| row.id).collect();
    if ids.is_empty() {
        return Ok(HashMap::new());
    }
    let details: Vec<(u64, String)> =
        sqlx::query_as(DETAILS).bind(serde_json::Value::from(ids).to_string()).fetch_all(&mut *c).await?;
    let details = details.into_iter().filter(|(_, detail)| !detail.is_empty());
    let details: Vec<(u64, Vec<AuditChange>)> =
        details.map(|(id, detail)| (id, parse_or_log(&detail, "taudit.detail", id))).collect();
    let objects: Vec<&AuditChange> = details.iter().flat_map(|(_, stored)| stored).collect();
    let plugins = Plugins::read(c, &objects).await?;
    Ok(details
        .iter()
        .filter_map(|(id, stored)| Some((*id, summary(&masked(stored, &plugins, editable)?))))
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::db::command::AuditAction;

    #[test]
    fn both_forms_of_members_may_have_arguments() {
        for text in [r#"[["web",{"pin":"hush"},[]]]"#, "web (pin=hush)", "web (without plugin a hush)"] {
            assert!(may_have_arguments("policy", "members", text), "{text}");
        }
        assert!(!may_have_arguments("policy", "members", "web (without Ping)"));
    }

    #[test]
    fn masks_urls_arguments_and_default_names() {
        for (name, setting, value) in [
            ("http https://db/query?u=kim&p=hush", "url", "https://db/query?u=kim&p=hush"),
            ("plugin a --token=hush", SETTING, "--token=hush"),
            ("Deleted since", SETTING, "-s hush"),
            ("db: Module 'plugin a --token hush' is critical", "title", "plugin a --token hush on db"),
            ("Renamed", "name", "plugin a -u kim -p hush"),
        ] {
            let mut affected = [AuditChange {
                changes: vec![(setting.to_owned(), value.to_owned(), value.to_owned())],
                values: vec![(setting.to_owned(), value.to_owned())],
                ..AuditChange::new(AuditAction::Changed, "module", 1, name)
            }];
            mask_settings(&mut affected, &Plugins::default(), &Scope::All);
            mask_names(&mut affected);
            assert!(!format!("{affected:?}").contains("hush"), "{affected:?}");
        }
        for name in ["plugin a --token=… (2)", "Is it up?", "http https://shop/?page=2"] {
            assert_eq!(secret_names::mask(name), name);
        }
    }
}
