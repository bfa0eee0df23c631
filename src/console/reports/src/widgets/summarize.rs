//! Turns what was read into the data of each widget.

use super::data::{Content, DELAYED, DISABLED, LoadedWidget, ProblemRow, Reading, Tile};
use super::definition::{Definition, Kind, Rank, Tiles};
use super::select::{Selection, is_monitored, severity_rank};
use super::series::keep_peaks;
use super::uptime::Uptime;
use crate::availability::summary::AvailabilitySummary;
use crate::labels::{group_label, module_label};
use elpis_i18n::tr;
use elpis_monitor::format::{count_of, ellipsize, natural_cmp};
use elpis_monitor::{AgentId, GroupId, ModuleId, RollupStatus, Status, StatusCounts};
use elpis_store::{AgentSummary, Group, ModuleHistory, ModuleRow};
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

const MAX_TILES: usize = 200;

/// The data that was read for all widgets.
pub struct Details<'a> {
    pub groups: &'a [Group],
    /// The modules that are services; `None` = they could not be read.
    pub services: Option<&'a BTreeSet<ModuleId>>,
    pub disabled_agents: HashSet<AgentId>,
    pub delayed: HashSet<ModuleId>,
    pub rows: HashMap<ModuleId, ModuleRow>,
    /// Why `rows` could not be read.
    pub rows_error: Option<String>,
    pub histories: Result<HashMap<ModuleId, ModuleHistory>, String>,
    /// By the index of the widget.
    pub availabilities: Result<HashMap<usize, Result<AvailabilitySummary, String>>, String>,
    /// By the index of the widget.
    pub uptimes: Result<HashMap<usize, Uptime>, String>,
    pub span: (i64, i64),
}

/// The modules of one widget.
struct Modules<'a> {
    rows: Vec<&'a ModuleRow>,
    disabled_agents: &'a HashSet<AgentId>,
    delayed: &'a HashSet<ModuleId>,
}

impl Modules<'_> {
    fn is_disabled(&self, row: &ModuleRow) -> bool {
        row.module.disabled || self.disabled_agents.contains(&row.module.agent)
    }

    fn state(&self, row: &ModuleRow) -> &'static str {
        match row.state.status {
            _ if self.is_disabled(row) => DISABLED,
            // A delay never hides a problem.
            Status::Normal if self.delayed.contains(&row.module.id) => DELAYED,
            status => status.as_str(),
        }
    }

    fn is_current(&self, row: &ModuleRow) -> bool {
        !self.is_disabled(row) && !matches!(row.state.status, Status::Unknown | Status::NotInit)
    }

    fn number(&self, row: &ModuleRow) -> Option<f64> {
        let number = row.state.data.parse::<f64>().ok().filter(|number| number.is_finite());
        number.filter(|_| self.is_current(row) && !row.module.is_text())
    }

    fn reading(&self, row: &ModuleRow) -> Reading {
        Reading {
            module: row.module.id,
            module_name: row.module.name.clone(),
            agent_alias: row.agent_alias.clone(),
            state: self.state(row),
            text: ellipsize(&row.module.display_value(&row.state.data), 200),
            number: self.number(row),
            is_current: self.is_current(row),
            at: if row.state.status == Status::NotInit { 0 } else { row.state.utimestamp },
        }
    }

    fn single(&self) -> Result<&ModuleRow, String> {
        match self.rows[..] {
            [row] => Ok(row),
            _ => Err(format!(
                "{} modules match, but this widget shows one. Select one agent and one module.",
                self.rows.len()
            )),
        }
    }

    fn subject(&self) -> Option<String> {
        common_subject(&self.rows)
    }

    fn top(&self, limit: usize, rank: Rank, notes: &mut Vec<String>) -> Result<Content, String> {
        let mut ranked: Vec<(f64, &ModuleRow)> =
            self.rows.iter().filter_map(|row| Some((self.number(row)?, *row))).collect();
        if ranked.is_empty() {
            return Err("None of the matching modules has a current numeric value.".to_owned());
        }
        if ranked.len() < self.rows.len() {
            let count = count_of(self.rows.len() - ranked.len(), "module");
            notes.push(format!("Not ranked: {count} without a current numeric value."));
        }
        if ranked.windows(2).any(|pair| pair[0].1.module.unit != pair[1].1.module.unit) {
            notes.push("The modules have different units.".to_owned());
        }
        ranked.sort_by(|a, b| {
            let order = if rank == Rank::Highest { b.0.total_cmp(&a.0) } else { a.0.total_cmp(&b.0) };
            order.then(a.1.module.id.cmp(&b.1.module.id))
        });
        Ok(Content::Top(ranked.iter().take(limit).map(|(_, row)| self.reading(row)).collect()))
    }

    fn services(&self) -> Vec<Tile> {
        let tile = |row: &&ModuleRow| Tile {
            label: row.module.name.clone(),
            detail: if self.is_disabled(row) { String::new() } else { ellipsize(&row.state.last_error, 200) },
            state: self.state(row),
            path: format!("/services/{}", row.module.id),
        };
        self.rows.iter().map(tile).collect()
    }

    fn tiles(&self) -> Vec<Tile> {
        let has_one_name = self.rows.windows(2).all(|pair| pair[0].module.name == pair[1].module.name);
        let has_one_agent = self.rows.windows(2).all(|pair| pair[0].module.agent == pair[1].module.agent);
        let tile = |row: &&ModuleRow| Tile {
            label: match (has_one_agent, has_one_name) {
                (true, _) => row.module.name.clone(),
                (false, true) => row.agent_alias.clone(),
                (false, false) => module_label(&row.module.name, &row.agent_alias),
            },
            detail: if self.is_current(row) {
                ellipsize(&row.module.display_value(&row.state.data), 40)
            } else {
                String::new()
            },
            state: self.state(row),
            path: format!("/modules/{}", row.module.id),
        };
        self.rows.iter().map(tile).collect()
    }
}

/// Names what all modules have in common, if anything.
pub fn common_subject(rows: &[&ModuleRow]) -> Option<String> {
    let first = rows.first()?;
    let has_one_name = rows.iter().all(|row| row.module.name == first.module.name);
    match (has_one_name, rows.iter().all(|row| row.module.agent == first.module.agent)) {
        (true, true) => Some(module_label(&first.module.name, &first.agent_alias)),
        (true, false) => Some(ellipsize(&first.module.name, 60)),
        (false, true) => Some(ellipsize(&first.agent_alias, 60)),
        (false, false) => None,
    }
}

/// Returns an agent's severity, which is critical while its host is down.
fn agent_severity(row: &AgentSummary) -> RollupStatus {
    if row.outage.is_some() { RollupStatus::Critical } else { row.severity }
}

fn agent_tile(row: &AgentSummary) -> Tile {
    Tile {
        label: row.agent.alias.clone(),
        detail: match row.outage {
            _ if row.downtime_until.is_some() => tr("in downtime").to_owned(),
            outage => outage.map(|state| state.label().to_owned()).unwrap_or_default(),
        },
        state: if row.agent.disabled { DISABLED } else { agent_severity(row).as_str() },
        path: format!("/agents/id:{}", row.agent.id),
    }
}

fn grid(tiles: Vec<Tile>, notes: &mut Vec<String>) -> Content {
    Content::Grid(most_severe(tiles, notes))
}

fn most_severe(mut tiles: Vec<Tile>, notes: &mut Vec<String>) -> Vec<Tile> {
    tiles.sort_by(|a, b| {
        severity_rank(a.state).cmp(&severity_rank(b.state)).then_with(|| natural_cmp(&a.label, &b.label))
    });
    if tiles.len() > MAX_TILES {
        notes.push(format!("Showing the {MAX_TILES} most severe of {}.", tiles.len()));
    }
    tiles.truncate(MAX_TILES);
    tiles
}

impl Details<'_> {
    pub fn summarize(
        &self,
        index: usize,
        definition: &Definition,
        selection: Result<Selection<'_>, String>,
    ) -> LoadedWidget {
        let label = tr(definition.widget_type().map_or("Widget", |one| one.label));
        let mut selection = match selection {
            Ok(selection) => selection,
            Err(why) => {
                return LoadedWidget {
                    subject: label.to_owned(),
                    content: Err(why),
                    has_failed_read: false,
                    notes: Vec::new(),
                };
            }
        };
        let modules = Modules {
            rows: selection.modules.iter().filter_map(|id| self.rows.get(id)).collect(),
            disabled_agents: &self.disabled_agents,
            delayed: &self.delayed,
        };
        let name = selection.name.map(|name| group_label(name).to_owned());
        let qualified = |heading: &str, detail: Option<String>| match detail {
            Some(detail) => format!("{heading}: {detail}"),
            None => heading.to_owned(),
        };
        let subject = match &definition.kind {
            Kind::Graph if selection.agents.is_empty() => name.unwrap_or_default(),
            Kind::Graph | Kind::Value | Kind::Gauge { .. } | Kind::StatusGrid { tiles: Tiles::Modules } => {
                modules.subject().or(name).unwrap_or_else(|| label.to_owned())
            }
            Kind::StatusGrid { tiles: Tiles::Agents } => qualified(tr("Agents"), name),
            Kind::StatusGrid { tiles: Tiles::Groups } => qualified(tr("Groups"), name),
            Kind::StatusSummary => qualified(tr("Modules"), name),
            Kind::Top { rank: Rank::Highest, .. } => qualified(tr("Highest"), modules.subject()),
            Kind::Top { rank: Rank::Lowest, .. } => qualified(tr("Lowest"), modules.subject()),
            Kind::Sla { .. } | Kind::Uptime { .. } => {
                qualified(tr("Availability"), modules.subject().or(name))
            }
            Kind::Problems { .. } | Kind::Text { .. } | Kind::Services | Kind::Map | Kind::Unsupported => {
                qualified(label, name)
            }
        };
        let mut notes = std::mem::take(&mut selection.notes);
        let content = self.content(index, &definition.kind, &selection, &modules, &mut notes);
        LoadedWidget { subject, content, has_failed_read: false, notes }
    }

    fn content(
        &self,
        index: usize,
        kind: &Kind,
        selection: &Selection<'_>,
        modules: &Modules<'_>,
        notes: &mut Vec<String>,
    ) -> Result<Content, String> {
        if let Some(why) = self.rows_error.as_ref().filter(|_| !selection.modules.is_empty()) {
            return Err(why.clone());
        }
        let enabled_agents = || selection.agents.iter().copied().filter(|row| !row.agent.disabled);
        Ok(match kind {
            Kind::Text { text } => Content::Text(text.clone()),
            Kind::Problems { .. } | Kind::StatusSummary
                if selection.problems.is_empty() && !selection.agents.iter().copied().any(is_monitored) =>
            {
                return Err("No enabled module matches.".to_owned());
            }
            Kind::Problems { .. } => Content::Problems(self.problems(selection)),
            Kind::StatusSummary => {
                let mut counts = StatusCounts::default();
                enabled_agents().for_each(|row| counts.merge(row.counts));
                Content::Summary(counts)
            }
            Kind::StatusGrid { tiles: Tiles::Agents } => {
                grid(selection.agents.iter().copied().map(agent_tile).collect(), notes)
            }
            Kind::StatusGrid { tiles: Tiles::Groups } => {
                grid(self.group_tiles(enabled_agents(), selection.group), notes)
            }
            Kind::Uptime { target } => {
                let uptime = self.uptimes.as_ref()?.get(&index).filter(|one| !one.rows.is_empty());
                let uptime =
                    uptime.ok_or("No host, URL or service was monitored in this time range.")?.clone();
                notes.extend(uptime.notes);
                Content::Uptime { rows: uptime.rows, target: *target }
            }
            Kind::Map => Content::Map(selection.map.ok_or("The widget has no map.")?),
            Kind::Services if modules.rows.is_empty() => {
                return Err("No service that you can view matches.".to_owned());
            }
            Kind::Services => Content::Services(most_severe(modules.services(), notes)),
            _ if modules.rows.is_empty() => return Err("No module that you can view matches.".to_owned()),
            Kind::StatusGrid { tiles: Tiles::Modules } => grid(modules.tiles(), notes),
            Kind::Value => Content::Value(modules.reading(modules.single()?)),
            Kind::Gauge { .. } if modules.single()?.module.is_text() => {
                return Err("A gauge needs a numeric module.".to_owned());
            }
            Kind::Gauge { min, max } => {
                Content::Gauge { reading: modules.reading(modules.single()?), min: *min, max: *max }
            }
            Kind::Top { limit, rank } => modules.top(*limit, *rank, notes)?,
            Kind::Graph => self.graph(modules, selection.matched, notes)?,
            Kind::Sla { .. } if modules.rows.iter().all(|row| modules.is_disabled(row)) => {
                return Err("No enabled module matches.".to_owned());
            }
            Kind::Sla { target } => {
                let summary = self
                    .availabilities
                    .as_ref()?
                    .get(&index)
                    .ok_or("The availability was not calculated.")?
                    .clone()?;
                notes.extend(summary.note.clone());
                Content::Sla { summary, target: *target, range_s: self.span.1 - self.span.0 }
            }
            Kind::Unsupported => return Err("This widget needs a newer version of Elpis.".to_owned()),
        })
    }

    /// Returns a tile for each group, up to `root`, that contains one of the agents directly or in a subgroup.
    fn group_tiles<'a>(
        &self,
        agents: impl Iterator<Item = &'a AgentSummary>,
        root: Option<GroupId>,
    ) -> Vec<Tile> {
        let parents: HashMap<GroupId, GroupId> =
            self.groups.iter().map(|group| (group.id, group.parent)).collect();
        let parent_of = |id: &GroupId| {
            parents
                .get(id)
                .copied()
                .filter(|parent| Some(*id) != root && parent != id && parents.contains_key(parent))
        };
        let mut by_group: BTreeMap<GroupId, (RollupStatus, usize)> = BTreeMap::new();
        for row in agents {
            for id in std::iter::successors(Some(row.agent.group), parent_of).take(parents.len().max(1)) {
                let (status, count) = by_group.entry(id).or_default();
                (*status, *count) = (agent_severity(row).max(*status), *count + 1);
            }
        }
        let tile = |(id, (status, count)): (GroupId, (RollupStatus, usize))| {
            let group = self.groups.iter().find(|group| group.id == id);
            Tile {
                label: group.map_or_else(|| tr!("Group {id}"), |group| group_label(&group.name).to_owned()),
                detail: elpis_i18n::count_of(count, "agent"),
                state: status.as_str(),
                path: format!("/agents?group={id}"),
            }
        };
        by_group.into_iter().map(tile).collect()
    }

    fn problems(&self, selection: &Selection<'_>) -> Vec<ProblemRow> {
        let mut rows = Vec::new();
        for problem in &selection.problems {
            let agent = selection.agents.iter().find(|row| row.agent.id == problem.agent);
            let alias = agent.map_or("", |row| row.agent.alias.as_str());
            // The value of a service means nothing without its rule.
            let is_service = self.services.is_some_and(|all| all.contains(&problem.id()));
            let row =
                self.rows.get(&problem.id()).filter(|_| problem.status != Status::Unknown && !is_service);
            let (label, path) = match problem.module.as_str() {
                "" => (tr!("No data from {}", ellipsize(alias, 60)), format!("/agents/id:{}", problem.agent)),
                module if is_service => (module.to_owned(), format!("/services/{}", problem.id())),
                module => (module_label(module, alias), format!("/modules/{}", problem.id())),
            };
            rows.push(ProblemRow {
                state: problem.severity(),
                label: problem.outage.map_or(label, |state| state.describe(&ellipsize(alias, 60))),
                path,
                value: row
                    .map(|row| ellipsize(&row.module.display_value(&row.state.data), 24))
                    .unwrap_or_default(),
                since: problem.began(),
                is_acknowledged: problem.acknowledgement.is_some(),
            });
        }
        rows
    }

    fn graph(
        &self,
        modules: &Modules<'_>,
        matched: usize,
        notes: &mut Vec<String>,
    ) -> Result<Content, String> {
        let histories = self.histories.as_ref()?;
        let with_history = |row: &&ModuleRow| {
            let mut row = (*row).clone();
            row.module.disabled = modules.is_disabled(&row);
            let history = histories.get(&row.module.id)?.clone();
            Some((row, history))
        };
        let mut series: Vec<(ModuleRow, ModuleHistory)> =
            modules.rows.iter().filter_map(with_history).collect();
        if series.is_empty() {
            return Err("A graph needs a numeric module.".to_owned());
        }
        if series.len() < modules.rows.len() {
            notes.push(format!("Not shown: {}.", count_of(modules.rows.len() - series.len(), "text module")));
        }
        let matched = matched.saturating_sub(modules.rows.len() - series.len());
        notes.extend(keep_peaks(&mut series, matched));
        if series.iter().any(|(_, history)| history.history_unavailable) {
            notes.push("Older values are missing: the history database is unreachable.".to_owned());
        }
        if series.iter().any(|(_, history)| history.is_damaged) {
            notes.push("Some values are missing: their stored samples are damaged.".to_owned());
        }
        if series.iter().any(|(_, history)| history.is_discarded) {
            notes
                .push("Some values are missing: their stored samples were damaged and discarded.".to_owned());
        }
        Ok(Content::Graph { series })
    }
}
