//! Reads the alerts that fired in both systems, and collects how they compare.

use super::service::MAX_LISTED;
use crate::import::run::Run;
use elpis_api::import_comparison::{AlertDifference, ImportComparison};
use elpis_console_core::http::error::ApiError;
use elpis_i18n::tr;
use elpis_pandora::Row;
use elpis_pandora::compare::alerts::{Firings, Key, MAX_WINDOW_S, Verdict, WHOLE_AGENT, compare, rule_name};
use elpis_pandora::compare::modules::Pair;
use elpis_pandora_reader::Reader;
use elpis_store::pandora::compare::Firing;
use elpis_store::{ModuleRow, ScopedStore};
use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};

/// The most firings that are read from each system.
const MAX_FIRINGS: usize = 50_000;

/// The firings of both systems. They move to `alerts` when their module is introduced.
#[derive(Default)]
pub(super) struct Fired {
    /// By the module's ID in the source.
    pandora: BTreeMap<i64, Vec<Row>>,
    /// By agent and module. Those that remain are of modules that the source does not have.
    elpis: HashMap<(u32, u32), Vec<Firing>>,
    /// The names of rules, by the ID of the source's alert.
    rules: HashMap<i64, String>,
    /// The current names of rules, by the names that the import gave them.
    current_names: HashMap<String, String>,
    alerts: BTreeMap<Key, Firings>,
    /// The alias and the module's name, by agent and module.
    names: HashMap<(u32, u32), (String, String)>,
}

impl Fired {
    /// Reads the period of `result`, and shortens it if it has too many firings.
    pub(super) async fn read(
        store: &ScopedStore,
        reader: &mut Reader,
        result: &mut ImportComparison,
    ) -> Result<Fired, ApiError> {
        let (from, to) = (result.from - MAX_WINDOW_S, result.to + MAX_WINDOW_S);
        let pandora = reader.fired_alerts(from, to, MAX_FIRINGS).await.map_err(Run::read_error)?;
        let elpis = store.own_firings(from, to, MAX_FIRINGS).await?;
        let oldest = pandora.get(MAX_FIRINGS - 1).map(|row| row.int("utimestamp"));
        if let Some(oldest) = oldest.max(elpis.get(MAX_FIRINGS - 1).map(|firing| firing.time)) {
            result.from = (oldest + MAX_WINDOW_S).clamp(result.from, result.to);
            result
                .warnings
                .push(format!("The period was shortened, because alerts fired over {MAX_FIRINGS} times."));
        }
        let mut ids: Vec<i64> = pandora.iter().map(|row| row.int("id_alert_am")).collect();
        ids.sort_unstable();
        ids.dedup();
        let rules = store.rules_of_imported_alerts(&ids).await?;
        let current_names = store.imported_rule_names().await?;
        let mut fired = Fired { rules, current_names, ..Fired::default() };
        for row in pandora {
            fired.pandora.entry(row.int("id_agentmodule")).or_default().push(row);
        }
        for firing in elpis {
            fired.elpis.entry((firing.agent, firing.module)).or_default().push(firing);
        }
        Ok(fired)
    }

    fn current_name(&self, rule: &str) -> String {
        self.current_names.get(rule).map_or(rule, String::as_str).to_owned()
    }

    fn alert_name(&self, firing: &Row) -> String {
        match self.rules.get(&firing.int("id_alert_am")) {
            Some(rule) => self.current_name(rule),
            None if firing.raw("template").is_empty() => tr("(deleted alert)").to_owned(),
            None => tr!("{} (not imported)", firing.text("template")),
        }
    }

    /// Assigns their firings to a module that both systems have, and to its agent.
    pub(super) fn introduce(&mut self, source_id: i64, row: &ModuleRow, pair: &Pair<'_>) {
        let (agent, module) = (row.module.agent.0, row.module.id.0);
        for firing in self.pandora.remove(&source_id).into_iter().flatten() {
            let name = self.alert_name(&firing);
            self.firings(row, pair, name, module).pandora.push(firing.int("utimestamp"));
        }
        for module in [module, WHOLE_AGENT] {
            for firing in self.elpis.remove(&(agent, module)).into_iter().flatten() {
                let name = self.current_name(rule_name(&firing.text).unwrap_or(&firing.text));
                self.firings(row, pair, name, module).elpis.push(firing.time);
            }
        }
    }

    fn firings(&mut self, row: &ModuleRow, pair: &Pair<'_>, alert: String, module: u32) -> &mut Firings {
        let agent = row.module.agent.0;
        let name = if module == WHOLE_AGENT { "" } else { row.module.name.as_str() };
        self.names.entry((agent, module)).or_insert_with(|| (row.agent_alias.clone(), name.to_owned()));
        let monitored_since = if pair.obstacle.is_some() { i64::MAX } else { pair.monitored_since };
        let new = || Firings { interval_s: row.interval_s, monitored_since, ..Firings::default() };
        self.alerts.entry((agent, alert, module)).or_insert_with(new)
    }

    /// Fills in the alerts of `result`. All modules must have been introduced.
    pub(super) fn compare(mut self, result: &mut ImportComparison) {
        let mut differences = self.of_missing_modules(result);
        let alerts = std::mem::take(&mut self.alerts);
        for ((agent, alert, module_id), verdict) in compare(alerts, &(result.from..=result.to)) {
            match verdict {
                Verdict::Same => result.alert_counts.same += 1,
                Verdict::NotCompared => result.alert_counts.not_compared += 1,
                Verdict::Different { pandora, elpis, time } => {
                    let (agent, module) = self.names.get(&(agent, module_id)).cloned().unwrap_or_default();
                    let (pandora, elpis) = (pandora as u64, elpis as u64);
                    let difference = String::from(match (pandora, elpis) {
                        (_, 0) => "only_pandora",
                        (0, _) => "only_elpis",
                        _ => "times",
                    });
                    differences.push(AlertDifference {
                        module_id,
                        agent,
                        module,
                        alert,
                        difference,
                        pandora,
                        elpis,
                        time,
                    });
                }
            }
        }
        let count = differences.len();
        if count > MAX_LISTED {
            result
                .warnings
                .push(format!("Only the latest {MAX_LISTED} of the {count} alerts that differ are listed."));
        }
        differences.sort_by_key(|one| Reverse(one.time));
        differences.truncate(MAX_LISTED);
        (result.alerts, result.alert_counts.different) = (differences, count as u64);
    }

    /// Returns the alerts of the modules that Elpis lacks.
    fn of_missing_modules(&self, result: &ImportComparison) -> Vec<AlertDifference> {
        let mut alerts: BTreeMap<(i64, i64), AlertDifference> = BTreeMap::new();
        let is_in_period = |firing: &&Row| (result.from..=result.to).contains(&firing.int("utimestamp"));
        for firing in self.pandora.values().flatten().filter(is_in_period) {
            let name = |column: &str| match firing.raw(column) {
                "" => tr!("(deleted {kind})", kind = tr(column)),
                _ => firing.text(column),
            };
            // The newest comes first.
            let new = || AlertDifference {
                agent: name("agent"),
                module: name("module"),
                alert: self.alert_name(firing),
                difference: "only_pandora".to_owned(),
                time: firing.int("utimestamp"),
                ..AlertDifference::default()
            };
            alerts
                .entry((firing.int("id_agentmodule"), firing.int("id_alert_am")))
                .or_insert_with(new)
                .pandora += 1;
        }
        alerts.into_values().collect()
    }
}
