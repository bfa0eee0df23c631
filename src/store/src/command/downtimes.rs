//! Commands that schedule and end downtimes.

use super::{Applied, AuditAction, AuditChange, Command, lookup};
use crate::StoreError;
use crate::alerts::bump_revision;
use crate::batch::TxAbort;
use crate::statements::statements;
use elpis_monitor::alert::Scope;
use elpis_monitor::setting::parse_line;
use elpis_monitor::time::{Crontab, format_time_range};
use elpis_monitor::{Agent, GroupId};
use sqlx::mysql::MySqlConnection;

/// Maximum duration of a downtime, in seconds.
const MAX_DURATION_S: i64 = 366 * 86_400;
/// How far ahead a downtime can be scheduled, in seconds.
const MAX_LEAD_S: i64 = 100 * MAX_DURATION_S;
/// Size of the `cron` column, in characters.
const MAX_PATTERN_LEN: usize = 100;

statements! {
    AGENTS_TO_COUNT = "SELECT name, alias, id_group FROM tagent";
    ADD_DOWNTIME = "INSERT INTO tplanned_downtime (name, id_user, modules, agents, id_group, date_from, date_to, cron, length) \
        VALUES (?,?,?,?,?,?,?,?,?)";
    DELETE_DOWNTIME = "DELETE FROM tplanned_downtime WHERE id=?";
    DOWNTIME_NAME = "SELECT name FROM tplanned_downtime WHERE id=?";
}

/// Schedules a downtime. In names, `*` is a wildcard. An empty `modules`, `agents` or `group` matches
/// everything, but at least one of them must be set.
#[derive(Clone, Debug, Default)]
pub struct AddDowntime {
    /// The reason for the downtime.
    pub reason: String,
    /// The user who schedules the downtime.
    pub user: String,
    /// Module name patterns.
    pub modules: String,
    /// Agent name patterns.
    pub agents: String,
    /// Group name.
    pub group: String,
    /// Start time in Unix seconds; 0 = now.
    pub from: i64,
    /// Duration of each occurrence, in seconds.
    pub duration_s: i64,
    /// Cron pattern for the starts of a recurring downtime; empty = it occurs once.
    pub cron: String,
}

impl Command for AddDowntime {
    /// The downtime's ID.
    type Output = u32;
    const DESCRIPTION: &'static str = "scheduling a downtime";

    fn check(&self) -> Result<(), StoreError> {
        let invalid = |text: String| Err(StoreError::Invalid(text));
        for (field, text, max_len) in
            [("reason", &self.reason, 500), ("modules", &self.modules, 600), ("agents", &self.agents, 255)]
        {
            if let Err(why) = parse_line(text, max_len) {
                return invalid(format!("{field}: {why}"));
            }
        }
        if [&self.modules, &self.agents, &self.group].iter().all(|text| text.trim().is_empty()) {
            return invalid(
                "specify the agent, module or group that the downtime applies to; * matches all agents"
                    .to_owned(),
            );
        }
        if !(60..=MAX_DURATION_S).contains(&self.duration_s) {
            return invalid("a downtime must last at least a minute and at most a year".to_owned());
        }
        if !self.cron.is_empty() && Crontab::from_stored(&self.cron).is_none() {
            return invalid(format!(
                "{:?} is not a valid cron pattern; for example, \"0 2 * * 6\" means Saturdays at 02:00",
                self.cron
            ));
        }
        if self.cron.len() > MAX_PATTERN_LEN {
            return invalid(format!(
                "every: the pattern is longer than {MAX_PATTERN_LEN} characters; use ranges or steps"
            ));
        }
        Ok(())
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<u32>, TxAbort> {
        let group = match self.group.trim() {
            "" => 0,
            group => lookup::group(c, group).await?.0,
        };
        let from = if self.from == 0 { now } else { self.from };
        if !(0..=now + MAX_LEAD_S).contains(&from) {
            return Err(StoreError::Invalid(
                "from: the start must be between 1970 and 100 years from now".to_owned(),
            )
            .into());
        }
        let zone = crate::timezone::read(c).await?;
        let to = if self.cron.is_empty() { from + self.duration_s } else { 0 };
        if to != 0 && to <= now {
            let range = format_time_range(from, to, now, &zone);
            return Err(StoreError::Invalid(format!("that time is in the past: {range}")).into());
        }
        let query =
            sqlx::query(ADD_DOWNTIME).bind(self.reason.trim()).bind(&self.user).bind(self.modules.trim());
        let query = query
            .bind(self.agents.trim())
            .bind(group)
            .bind(from)
            .bind(to)
            .bind(&self.cron)
            .bind(self.duration_s);
        let id = u32::try_from(query.execute(&mut *c).await?.last_insert_id()).unwrap_or(0);
        bump_revision(c).await?;
        let scope_names = [&self.modules, &self.agents, &self.group].map(|text| text.trim());
        let scope_names =
            scope_names.into_iter().filter(|text| !text.is_empty()).collect::<Vec<_>>().join(", ");
        // Read back, so that the summary describes what the data servers will see.
        let downtimes = crate::alerts::load_alerting(c, None).await?.unwrap_or_default().downtimes;
        let stored = downtimes.iter().find(|downtime| downtime.id == id);
        let stored = stored.ok_or_else(|| StoreError::NotFound(format!("downtime {id}")))?;
        let summary =
            format!("{}; {}", stored.describe(now, &zone), describe_coverage(c, &stored.scope).await?);
        Ok(Applied::single(
            id,
            AuditChange::new(AuditAction::Added, "downtime", id, &scope_names).with_summary(summary),
        ))
    }
}

/// Describes how many agents a scope currently matches. Zero usually means a misspelt name.
async fn describe_coverage(c: &mut MySqlConnection, scope: &Scope) -> Result<String, sqlx::Error> {
    let rows: Vec<(String, String, u32)> = sqlx::query_as(AGENTS_TO_COUNT).fetch_all(&mut *c).await?;
    let any_module = Scope { modules: String::new(), ..scope.clone() };
    let agents = rows.into_iter().map(|(name, alias, group)| Agent {
        name,
        alias,
        group: GroupId(group),
        ..Agent::default()
    });
    let modules =
        if scope.modules.is_empty() { String::new() } else { format!(", only modules {:?}", scope.modules) };
    Ok(match agents.filter(|agent| any_module.covers(agent, "")).count() {
        0 => "0 agents match so far".to_owned(),
        1 => format!("1 agent{modules}"),
        count => format!("{count} agents{modules}"),
    })
}

/// Ends an active downtime, or cancels a scheduled one.
#[derive(Clone, Copy, Debug)]
pub struct EndDowntime(pub u32);

impl Command for EndDowntime {
    type Output = ();
    const DESCRIPTION: &'static str = "ending a downtime";

    async fn apply(&self, c: &mut MySqlConnection, _: i64) -> Result<Applied<()>, TxAbort> {
        let name: Option<String> =
            sqlx::query_scalar(DOWNTIME_NAME).bind(self.0).fetch_optional(&mut *c).await?;
        let missing =
            || StoreError::NotFound(format!("downtime {}; `elpis downtime list` shows them", self.0));
        let name = name.ok_or_else(missing)?;
        sqlx::query(DELETE_DOWNTIME).bind(self.0).execute(&mut *c).await?;
        bump_revision(c).await?;
        Ok(Applied::single((), AuditChange::new(AuditAction::Deleted, "downtime", self.0, &name)))
    }
}
