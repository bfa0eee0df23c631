//! What was read for a calculation.

use crate::availability::components::Component;
use elpis_availability::{
    Availability, Definition, Environment, ModuleHistory, State, Timeline, TooManyChanges,
};
use elpis_monitor::ModuleId;
use elpis_store::ModuleRow;
use elpis_store::availability::{AvailabilityData, SelectedModules};
use jiff::tz::TimeZone;
use std::collections::HashMap;

/// The input of a calculation.
pub struct Input {
    pub selected: SelectedModules,
    pub data: AvailabilityData,
    pub samples: LoadedSamples,
    pub now: i64,
}

impl Input {
    /// Returns the time `days` ago; 0 days means never.
    pub fn cutoff(&self, days: u32) -> i64 {
        if days == 0 { i64::MIN } else { self.now - i64::from(days) * 86_400 }
    }

    /// Returns whether, at or after `from`, a module has values but no status history yet.
    pub(crate) fn has_samples_without_history(&self, from: i64) -> bool {
        self.samples.by_module.iter().any(|(module, samples)| {
            let first_change = self.data.histories.get(module).and_then(|history| history.changes.first());
            samples
                .first()
                .is_some_and(|(at, _)| first_change.is_none_or(|(since, _)| *since > from.max(*at)))
        })
    }

    pub fn history<'a>(&'a self, row: &'a ModuleRow) -> Result<ModuleHistory<'a>, CalculationError> {
        let ModuleRow { module, state, .. } = row;
        let agent = self.selected.agents.get(&module.agent);
        let recorded = self.data.histories.get(&module.id);
        Ok(ModuleHistory {
            agent: agent.ok_or(CalculationError::NoAgent(module.id))?,
            module,
            state,
            changes: recorded.map_or(&[], |recorded| &recorded.changes[..]),
            late: recorded.map_or(&[], |recorded| &recorded.late[..]),
            disabled: recorded.map_or(&[], |recorded| &recorded.disabled[..]),
            samples: self.samples.by_module.get(&module.id).map_or(&[], Vec::as_slice),
        })
    }

    /// Can take a second, so call it outside the threads that serve requests.
    pub fn calculate(&self, definition: &Definition) -> Result<Availability, CalculationError> {
        let histories: Vec<_> =
            self.selected.modules.iter().map(|row| self.history(row)).collect::<Result<_, _>>()?;
        let zone = elpis_store::zone(&self.data.settings);
        elpis_availability::calculate(definition, &self.environment(&zone), &histories)
            .map_err(|TooManyChanges| CalculationError::TooManyChanges)
    }

    /// Like [`Input::calculate`], with a timeline for each component. Members that were not read do not count.
    pub fn calculate_uptime(
        &self,
        definition: &Definition,
        components: &[Component],
    ) -> Result<Vec<Timeline<State>>, CalculationError> {
        let (modules, mut sets) = (self.modules_by_id(), Vec::new());
        for component in components {
            let members = component.members.iter().filter_map(|(id, signal)| {
                Some(self.history(modules.get(id)?).map(|history| (history, *signal)))
            });
            sets.push(members.collect::<Result<Vec<_>, _>>()?);
        }
        let zone = elpis_store::zone(&self.data.settings);
        elpis_availability::calculate_uptime(definition, &self.environment(&zone), &sets)
            .map_err(|TooManyChanges| CalculationError::TooManyChanges)
    }

    pub(crate) fn modules_by_id(&self) -> HashMap<ModuleId, &ModuleRow> {
        self.selected.modules.iter().map(|row| (row.module.id, row)).collect()
    }

    fn environment<'a>(&'a self, zone: &'a TimeZone) -> Environment<'a> {
        Environment {
            zone,
            holidays: &self.data.settings.calendar,
            unknown_interval: self.data.settings.unknown_interval,
            monitoring_outages: &self.data.monitoring_outages,
            downtimes: &self.data.downtimes,
            maintenance: &self.data.maintenance,
            retained_since: self.cutoff(self.data.retention.statuses),
        }
    }
}

/// The samples of a report by value.
#[derive(Default)]
pub struct LoadedSamples {
    pub by_module: HashMap<ModuleId, Vec<(i64, f64)>>,
    /// Whether archived samples are missing.
    pub history_unavailable: bool,
    /// Whether samples are missing because they were damaged and discarded.
    pub is_discarded: bool,
}

/// Why a calculation has no result.
#[derive(Debug, thiserror::Error)]
pub enum CalculationError {
    #[error("module {0} has no agent")]
    NoAgent(ModuleId),
    #[error(
        "these modules and their downtimes change too often in this period; select fewer modules or a shorter period"
    )]
    TooManyChanges,
}
