//! Tells the operator once which secrets in plugins' arguments, URLs and check names were displayed by versions before 0.5.0,
//! and removes them from the names.
//! The `tconfig` token `exposed_secrets_reported` records that this has been done. It is 0 until their traces are erased too.

pub use super::secret_traces::EraseSecretTraces;

use super::secret_traces;
use crate::db::columns::{self, module_columns};
use crate::db::command::{Applied, AuditAction, AuditChange, Command, SettingsUpdate, json_ids};
use crate::db::encryption::modules::decrypt_modules;
use crate::db::entity::Entity;
use crate::db::events;
use crate::db::pool::read;
use crate::db::statements::{by_role, statements};
use crate::db::transaction::TxAbort;
use crate::monitoring::modules::commands::update_retiring_names;
use crate::{Store, StoreError, boxed};
use async_trait::async_trait;
use elpis_monitor::check::definition::{OMITTED_TEXT, formerly_displayed};
use elpis_monitor::check::secret_names::{self, RESPONSE_TIME_SUFFIX};
use elpis_monitor::plugin::METRIC_DESCRIPTION;
use elpis_monitor::plugin::secrets::{self, Plugin};
use elpis_monitor::{AgentId, Check, GroupId, Module, ModuleId, SettingValues, normalize_name};
use serde_json::{Value, json};
use sqlx::mysql::MySqlConnection;
use std::collections::{BTreeMap, HashMap, HashSet};

/// Maximum number of checks that an event names.
const MAX_NAMES: usize = 10;

statements! {
    IS_REPORTED = "SELECT value FROM tconfig WHERE token='exposed_secrets_reported'";
    /// Only the first of several consoles inserts a row.
    RECORD = "INSERT IGNORE INTO tconfig (token, value) VALUES ('exposed_secrets_reported', '0')";
    FINISH = "UPDATE tconfig SET value='1' WHERE token='exposed_secrets_reported'";
    POSSIBLY_EXPOSED = concat!("SELECT ", module_columns!(), " FROM tagent_module m WHERE m.id_agent_module>? \
        AND (m.id_type_module IN (30, 31, 32, 33, 38, 70, 71, 72, 73, 74, 81) OR m.name LIKE 'plugin%' \
        OR m.name LIKE '% send %' OR m.name LIKE '%…%') AND m.delete_pending=0 \
        ORDER BY m.id_agent_module LIMIT 1000");
    MANAGED = "SELECT i.id_agent_module FROM JSON_TABLE(?, '$[*]' COLUMNS (agent INT UNSIGNED PATH '$[0]', \
        id INT UNSIGNED PATH '$[1]')) v STRAIGHT_JOIN tpolicy_item i ON i.id_agent=v.agent AND i.id_agent_module=v.id";
    AGENT_NAMES = "SELECT a.id_agent, a.name FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tagent a ON a.id_agent=v.id";
}

pub(crate) const ENTITY: Entity = Entity { statements: by_role! { Console: STATEMENTS; }, ..Entity::EMPTY };

/// How far the exposed secrets have been dealt with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// [`ReportExposedSecrets`] has yet to run.
    Unreported,
    /// Their traces may remain.
    Reported,
    /// Nothing is left to do, or the database never had any.
    Erased,
}

/// Records that all [`ReportExposedSecrets::traces`] have been erased.
#[derive(Debug)]
pub struct FinishErasing;

#[async_trait]
impl Command for FinishErasing {
    type Output = ();
    const DESCRIPTION: &'static str = "removing exposed secrets from stored texts";

    async fn apply(&self, c: &mut MySqlConnection, _now: i64) -> Result<Applied<()>, TxAbort> {
        sqlx::query(FINISH).execute(c).await?;
        Ok(Applied { output: (), affected: Vec::new() })
    }
}

impl Store {
    /// Returns how far the exposed secrets have been dealt with.
    #[boxed]
    pub async fn exposed_secrets_stage(&self) -> Result<Stage, StoreError> {
        read!(self, "reading whether exposed secrets were reported", |c| {
            let value: Option<String> = sqlx::query_scalar(IS_REPORTED).fetch_optional(&mut *c).await?;
            Ok(value
                .map_or(Stage::Unreported, |one| if one == "0" { Stage::Reported } else { Stage::Erased }))
        })
    }

    /// Returns the next modules after the one with this ID that may have a secret in their settings or names, or a name that
    /// a renamed one would get; none = that was the last.
    #[boxed]
    pub async fn possibly_exposed_after(&self, after: ModuleId) -> Result<Vec<Module>, StoreError> {
        read!(self, "reading plugin and web checks", |c| {
            let rows = sqlx::query(POSSIBLY_EXPOSED).bind(after.0).fetch_all(&mut *c).await?;
            let mut modules = columns::modules(c, rows).await?;
            decrypt_modules(c, modules.iter_mut().collect()).await?;
            Ok(modules)
        })
    }
}

/// Renames the checks whose names show a secret, and raises warnings for each agent that has exposed secrets, unless that has
/// been done.
#[derive(Debug, Default)]
pub struct ReportExposedSecrets {
    exposed: Vec<Exposed>,
    /// The normalized names that a renamed check or its performance data must not get.
    taken: HashSet<String>,
    /// The normalized names that seem to show a secret, and that a module keeps.
    kept: HashSet<String>,
}

/// A module whose secret was displayed.
#[derive(Clone, Debug)]
struct Exposed {
    id: ModuleId,
    agent: AgentId,
    name: String,
    remedy: Remedy,
}

#[derive(Clone, Debug)]
enum Remedy {
    /// The secret was only in its settings.
    None,
    /// It gets this name.
    Rename(String),
    /// Its name may show the secret, but only the operator can tell.
    Review,
    /// It has performance data, and is renamed with its check. Without one, it cannot be.
    Follow,
}

impl ReportExposedSecrets {
    /// Adds a module from [`Store::possibly_exposed_after`].
    pub fn add(&mut self, module: &Module) {
        let name = &module.name;
        if name.contains(OMITTED_TEXT) {
            self.taken.extend(check_names(name));
        }
        let remedy = match &module.check {
            Some(check) => match secret_names::replacement(name, check) {
                Some(new) => Remedy::Rename(new),
                None if may_show_secret(name, check) => Remedy::Review,
                None if formerly_displayed(check).is_some() => Remedy::None,
                None => return self.keep(name),
            },
            None if module.description == METRIC_DESCRIPTION && secret_names::mask(name) != *name => {
                Remedy::Follow
            }
            None => return self.keep(name),
        };
        self.exposed.push(Exposed { id: module.id, agent: module.agent, name: name.clone(), remedy });
    }

    /// Returns the commands that clean the checks' stored texts afterwards. Those are too many for one transaction.
    pub fn traces(&self) -> impl Iterator<Item = EraseSecretTraces> {
        let former = |one: &Exposed| (one.id, one.name.clone());
        self.exposed
            .chunks(secret_traces::BATCH)
            .map(move |some| EraseSecretTraces(some.iter().map(former).collect()))
    }

    fn keep(&mut self, name: &str) {
        if secret_names::mask(name) != name {
            self.kept.insert(normalize_name(name));
        }
    }

    /// Returns the checks to rename. Checks share a new name only if they shared their former one, whatever their agents, so a
    /// selector can keep them apart. The numbers follow the IDs, and so reveal nothing about the text of a secret.
    fn renames(&self) -> BTreeMap<ModuleId, (&Exposed, String)> {
        let mut checks = Vec::new();
        for check in &self.exposed {
            if let Remedy::Rename(masked) = &check.remedy {
                checks.push((check, masked.as_str()));
            }
        }
        // A web check and its response time share a number, because a file or a command derives one name from the other.
        let former: HashSet<&str> = checks.iter().map(|(check, _)| check.name.as_str()).collect();
        checks.sort_by_key(|(check, _)| {
            check.name.strip_suffix(RESPONSE_TIME_SUFFIX).map(|web_check| !former.contains(web_check))
        });
        let (mut taken, mut renames) = (self.taken.clone(), BTreeMap::new());
        let (mut names, mut highest) = (HashMap::<(&str, &str), String>::new(), HashMap::<&str, u32>::new());
        for (check, masked) in checks {
            let key = (check.name.as_str(), masked);
            let web_check =
                key.0.strip_suffix(RESPONSE_TIME_SUFFIX).zip(masked.strip_suffix(RESPONSE_TIME_SUFFIX));
            let mut derived =
                web_check.and_then(|key| names.get(&key)).map(|name| format!("{name}{RESPONSE_TIME_SUFFIX}"));
            let name = names.entry(key).or_insert_with(|| {
                let number = highest.entry(masked).or_default();
                loop {
                    let name = derived.take().unwrap_or_else(|| {
                        *number += 1;
                        secret_names::numbered(masked, *number)
                    });
                    if taken.insert(normalize_name(&name)) {
                        break name;
                    }
                }
            });
            renames.insert(check.id, (check, name.clone()));
        }
        renames
    }

    /// Returns how the warnings name the modules whose secrets have to be changed, by agent.
    fn labels(&self, renames: &BTreeMap<ModuleId, (&Exposed, String)>) -> BTreeMap<AgentId, Vec<String>> {
        let former: HashSet<_> =
            renames.values().map(|(check, _)| (check.agent, check.name.as_str())).collect();
        let mut labels = BTreeMap::<AgentId, Vec<String>>::new();
        for Exposed { id, agent, name, remedy } in &self.exposed {
            let follows =
                || name.match_indices(": ").any(|(end, _)| former.contains(&(*agent, &name[..end])));
            let label = match (remedy, renames.get(id)) {
                (_, Some((_, new))) => new.clone(),
                (Remedy::None, _) => name.clone(),
                (Remedy::Follow, _) if follows() => continue,
                (Remedy::Follow, _) => {
                    format!("module ID {id} (delete it too, because its name shows the secret)")
                }
                _ => format!("module ID {id} (rename it too, because its name may show the secret)"),
            };
            labels.entry(*agent).or_default().push(label);
        }
        labels
    }
}

/// Returns a module's name and those of the checks whose performance data it may have, normalized.
fn check_names(name: &str) -> impl Iterator<Item = String> {
    let ends = name.match_indices(": ").map(|(end, _)| end).chain([name.len()]);
    ends.map(|end| normalize_name(&name[..end]))
}

/// Returns whether a name that is not replaced may show a secret: one that is a common word, or the start of one.
fn may_show_secret(name: &str, check: &Check) -> bool {
    let (plugin, arguments) = (Plugin::of(check), check.parameter("plugin_arguments"));
    let is_cut = name.ends_with(OMITTED_TEXT) && !secrets::contains_secret(plugin, name);
    secrets::values(plugin, arguments).iter().any(|secret| is_cut || name.contains(secret.as_str()))
}

fn list(checks: &[String]) -> (String, String) {
    let (named, others) = checks.split_at(checks.len().min(MAX_NAMES));
    let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    (named.join(", "), more)
}

fn warning_text(agent: &str, checks: &[String]) -> String {
    let (named, more) = list(checks);
    format!(
        "Change the passwords or SNMP communities in the arguments or URLs of these checks, because earlier versions \
         showed them to viewers and wrote them to the audit log. Agent {agent}: {named}{more}"
    )
}

fn rename_text(agent: &str, checks: &[String]) -> String {
    let (named, more) = list(checks);
    format!(
        "The update renamed these checks, because their names could show a secret. Use the new names in your scripts. \
         Agent {agent}: {named}{more}"
    )
}

/// Renames checks. Returns the audit records, without the former names.
async fn rename(
    c: &mut MySqlConnection,
    renames: &BTreeMap<ModuleId, (&Exposed, String)>,
    mut kept: HashSet<String>,
    now: i64,
) -> Result<Vec<AuditChange>, TxAbort> {
    if renames.is_empty() {
        return Ok(Vec::new());
    }
    let named = |name: &str| SettingValues::from([("name".to_owned(), name.to_owned())]);
    let update = |(check, new): &(&Exposed, String)| SettingsUpdate {
        expected: named(&check.name),
        ..SettingsUpdate::new(check.id, named(new))
    };
    let updates: Vec<_> = renames.values().map(update).collect();
    // A policy still gives the former name to the checks that it adds.
    let ids =
        Value::from_iter(renames.values().map(|(check, _)| json!([check.agent.0, check.id.0]))).to_string();
    let managed: Vec<u32> = sqlx::query_scalar(MANAGED).bind(ids).fetch_all(&mut *c).await?;
    kept.extend(
        managed.into_iter().filter_map(|id| Some(normalize_name(&renames.get(&ModuleId(id))?.0.name))),
    );
    // Any other name whose secret is recognized without the check is replaced on every agent.
    let is_retired =
        |name: &str| secret_names::mask(name) != name && !check_names(name).any(|one| kept.contains(&one));
    let mut affected = Box::pin(update_retiring_names(c, &updates, now, &is_retired)).await?;
    for change in &mut affected {
        change.name = renames.get(&ModuleId(change.id)).map(|(_, new)| new.clone()).unwrap_or_default();
        change.changes = vec![("name".to_owned(), String::new(), String::new())];
        change.values.clear();
    }
    Ok(affected)
}

#[async_trait]
impl Command for ReportExposedSecrets {
    type Output = ();
    const DESCRIPTION: &'static str = "reporting exposed secrets";

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, TxAbort> {
        if sqlx::query(RECORD).execute(&mut *c).await?.rows_affected() == 0 || self.exposed.is_empty() {
            return Ok(Applied { output: (), affected: Vec::new() });
        }
        let renames = self.renames();
        let mut affected = rename(c, &renames, self.kept.clone(), now).await?;
        let (labels, mut renamed) = (self.labels(&renames), BTreeMap::<AgentId, Vec<String>>::new());
        for change in &affected {
            let Some((check, new)) = renames.get(&ModuleId(change.id)) else { continue };
            // The summary says which rules and reports have followed, and which could not.
            let label =
                if change.summary.is_empty() { new.clone() } else { format!("{new} ({})", change.summary) };
            renamed.entry(check.agent).or_default().push(label);
        }
        let ids = json_ids(labels.keys().map(|agent| agent.0));
        let agents: Vec<(u32, String)> = sqlx::query_as(AGENT_NAMES).bind(ids).fetch_all(&mut *c).await?;
        let mut warnings = Vec::new();
        for (id, name) in &agents {
            let change = labels.get(&AgentId(*id)).map(|checks| warning_text(name, checks));
            let texts =
                change.into_iter().chain(renamed.get(&AgentId(*id)).map(|checks| rename_text(name, checks)));
            warnings.extend(texts.map(|text| events::warning(GroupId(0), text, now)));
        }
        events::insert(c, &warnings).await?;
        affected.push(AuditChange::new(AuditAction::Run, "job", 0, "search for exposed secrets"));
        Ok(Applied { output: (), affected })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_monitor::ModuleType;
    use elpis_monitor::check::definition::parse;

    fn labels(modules: Vec<Module>) -> Vec<String> {
        let mut report = ReportExposedSecrets::default();
        for (module, id) in modules.into_iter().zip(1..) {
            report.add(&Module { id: ModuleId(id), ..module });
        }
        report.labels(&report.renames()).into_values().flatten().collect()
    }

    #[test]
    fn reports_exposed_secrets_without_repeating_them() {
        for (line, name, expected) in [
            ("plugin a --token hush", "Queue", "Queue"),
            ("plugin a --token hush", "Queue hush", "module ID"),
            ("plugin a --token hush", "plugin a --token …", "plugin a --token …"),
            ("plugin a --token hush", "plugin a --token hush", "plugin a --token …"),
            ("plugin a -p hush -u kim", "plugin a -p hu…", "module ID"),
            ("plugin a", "plugin a --token hush", "plugin a --token …"),
            ("plugin a -p 25", "plugin a -p 25", ""),
            ("http https://a/?u=kim&p=hush", "Influx", "Influx"),
            (
                "http https://a/",
                "https://a/?u=kim&p=hush response time",
                "https://a/?u=kim&p=… response time",
            ),
            ("http https://a/?key=hush", "https://a/?key=…", ""),
        ] {
            let label = labels(vec![parse(line, Some(name), 0).unwrap()]).concat();
            assert!(label.starts_with(expected) && !label.contains("hu"), "{name}: {label}");
            assert_eq!(label.is_empty(), expected.is_empty(), "{name}");
        }
    }

    #[test]
    fn checks_share_a_new_name_only_if_they_shared_their_former_one() {
        let cases = [
            ("plugin check_nt -s two", "plugin check_nt -s … (2)"),
            ("plugin check_nt -s one", "plugin check_nt -s … (3)"),
            ("plugin check_nt -s two", "plugin check_nt -s … (2)"),
            ("https://a/?u=k&p=gone response time", "https://a/?u=k&p=… response time"),
            ("https://a/?u=k&p=one", "https://a/?u=k&p=…"),
            ("https://a/?u=k&p=two response time", "https://a/?u=k&p=… (2) response time"),
            ("https://a/?u=k&p=two", "https://a/?u=k&p=… (2)"),
            ("plugin check_nt -s …", "plugin check_nt -s …"),
        ];
        let module = |(agent, (name, _)): (u32, (&str, &str))| {
            let line = name.trim_end_matches(RESPONSE_TIME_SUFFIX).replace('…', "three");
            Module { agent: AgentId(agent), ..parse(&line, Some(name), 0).unwrap() }
        };
        assert_eq!(labels((1..).zip(cases).map(module).collect()), cases.map(|(_, new)| new));
    }

    #[test]
    fn new_names_are_unique_and_performance_data_without_a_check_is_listed() {
        let check = |line: &str| parse(line, Some(line), 0).unwrap();
        let metric = |name: &str| Module {
            description: METRIC_DESCRIPTION.to_owned(),
            ..Module::with_defaults(AgentId(0), name, ModuleType::GENERIC_DATA)
        };
        let modules = vec![
            check("plugin check_nt -s one"),
            check("plugin check_nt -s two"),
            metric("plugin check_nt -s one: uptime"),
            metric("plugin check_nt -s three: uptime"),
            metric("plugin check_nt -s …: uptime"),
        ];
        let expected = [
            "plugin check_nt -s … (2)",
            "plugin check_nt -s … (3)",
            "module ID 4 (delete it too, because its name shows the secret)",
        ];
        assert_eq!(labels(modules), expected);
    }
}
