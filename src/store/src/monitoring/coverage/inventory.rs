//! Reads everything that a survey needs, and runs it.

use crate::db::columns::{self, module_columns};
use crate::db::encryption::modules::decrypt_modules;
use crate::db::packed::{Fields, Packed, packed, unpack};
use crate::db::pool::read;
use crate::db::schema_state::until_migrated;
use crate::db::statements::statements;
use crate::db::tags::{self, TaggedModules};
use crate::{NotificationChannel, Scope, Store, StoreError, boxed};
use elpis_derived::Kind;
use elpis_monitor::coverage::{
    Change, ChannelFacts, Host, Inventory, LONG_DAYS, Limit, Mark, ModuleFacts, Object, ObjectType, Survey,
    survey,
};
use elpis_monitor::host::ModuleOutline;
use elpis_monitor::plugin::{METRIC_DESCRIPTION, PUSH_DESCRIPTION};
use elpis_monitor::{Agent, AgentId, GroupId, ModuleId, ModuleType, Status};
use sqlx::mysql::MySqlConnection;
use std::collections::{HashMap, HashSet};

/// Keeps each statement short, and its result within the size of a packet.
const MODULES_PER_QUERY: u32 = 10_000;
/// The number of notifications among which a request looks for deliveries. Housekeeping reads the whole log.
const RECENT_NOTIFICATIONS: u32 = 2_000;

statements! {
    AGENTS = concat!("SELECT ", packed!("id_agent, LENGTH(name), name, LENGTH(alias), alias, LENGTH(address), address, \
        id_group, `interval`, disabled, quiet, ignore_unknown"), " FROM tagent");
    END_OF_RANGE = "SELECT id_agent_module FROM tagent_module WHERE id_agent_module>? ORDER BY id_agent_module LIMIT 1 OFFSET ?";
    /// With `+0`, the optimizer cannot prefer the index of deleted modules to the range.
    MODULES = concat!("SELECT ", packed!("m.id_agent, m.id_agent_module, LENGTH(m.name), m.name, m.id_type_module, m.id_module=2, \
        m.prediction_module, m.disabled, m.quiet, LENGTH(m.cron_interval), m.cron_interval, m.ignore_unknown, \
        m.description IN (?, ?), LENGTH(m.ip_target), m.ip_target, \
        (m.min_critical<>m.max_critical OR m.str_critical<>'' OR (m.percentage_critical<>0 AND m.min_critical<>0) OR m.warning_time>0), \
        COALESCE(s.status, 4), COALESCE(s.last_status_change, 0), \
        IF(s.status>0, LENGTH(s.last_error), 0), IF(s.status>0, s.last_error, '')"),
        " FROM tagent_module m LEFT JOIN tmodule_state s ON s.id_agent_module=m.id_agent_module \
        WHERE m.id_agent_module>? AND m.id_agent_module<=? AND m.delete_pending+0=0");
    RULES_OFF = "SELECT id_agent_module, id_alert_template FROM talert_template_modules WHERE disabled<>0 OR standby<>0";
    MUTED_GROUPS = "SELECT id_group, name FROM tgroup WHERE disabled<>0";
    MARKS = "SELECT CAST(object_type AS CHAR), id_object, CAST(mark AS CHAR), since FROM tcoverage_mark";
    PREDATING_MODULES = concat!("SELECT ", module_columns!(), " FROM tcoverage_mark k \
        STRAIGHT_JOIN tagent_module m ON m.id_agent_module=k.id_object \
        WHERE k.object_type='module' AND k.mark='predates_update' AND m.delete_pending=0");
    /// A rotation's notification names the member who got it.
    DELIVERED = "SELECT DISTINCT id_alert_action, CAST(COALESCE(IF(JSON_VALID(news), JSON_VALUE(news, '$.member'), NULL), 0) AS UNSIGNED) \
        FROM tmessage WHERE state='sent' AND id>?";
    NEWEST_NOTIFICATION = "SELECT CAST(COALESCE(MAX(id), 0) AS UNSIGNED) FROM tmessage";
}

pub(super) type Marks = HashMap<(Object, Mark), i64>;

/// A survey, and what it was made from.
pub(super) struct Surveyed {
    pub(super) survey: Survey,
    /// The number of modules.
    pub(super) modules: usize,
    /// The stored marks.
    pub(super) marks: Marks,
}

fn read_agent(row: &mut Fields<'_>) -> Option<Agent> {
    Some(Agent {
        id: AgentId(row.number()?),
        name: row.text()?.to_owned(),
        alias: row.text()?.to_owned(),
        address: row.text()?.to_owned(),
        group: GroupId(row.number()?),
        interval_s: row.number()?,
        disabled: row.flag()?,
        quiet: row.flag()?,
        ignore_unknown: row.flag()?,
        ..Agent::default()
    })
}

fn read_module<'a>(row: &mut Fields<'a>, tagged: &'a TaggedModules) -> Option<ModuleFacts<'a>> {
    let id = ModuleId(row.number()?);
    let names = tagged.get(id, row.text()?);
    let module_type = ModuleType::from_id(row.number()?).unwrap_or(ModuleType::GENERIC_DATA);
    let (is_check, derived) = (row.flag()?, row.number::<u8>()?);
    Some(ModuleFacts {
        id,
        names,
        module_type,
        is_check,
        is_derived: derived != 0,
        is_service: derived == Kind::Service as u8,
        is_disabled: row.flag()?,
        is_muted: row.flag()?,
        is_regular: ModuleOutline::is_regular(row.text()?, row.flag()?),
        is_fed: row.flag()? || module_type == ModuleType::SERIES,
        target: row.text()?,
        has_critical_threshold: row.flag()?,
        status: Status::from_number(row.number()?).unwrap_or_default(),
        since: row.signed()?,
        remark: row.text()?,
    })
}

fn hosts<'a>(
    agents: Vec<Agent>,
    modules: &'a [Packed],
    tagged: &'a TaggedModules,
) -> Result<Vec<Host<'a>>, StoreError> {
    let mut by_agent: foldhash::HashMap<u32, Vec<ModuleFacts<'a>>> = foldhash::HashMap::default();
    for rows in modules {
        unpack(rows, |row| {
            by_agent.entry(row.number()?).or_default().push(read_module(row, tagged)?);
            Some(())
        })?;
    }
    let host = |agent: Agent| Host { modules: by_agent.remove(&agent.id.0).unwrap_or_default(), agent };
    Ok(agents.into_iter().map(host).collect())
}

async fn read_agents(c: &mut MySqlConnection) -> Result<Vec<Agent>, StoreError> {
    let rows: Packed = sqlx::query_as(AGENTS).fetch_one(&mut *c).await?;
    let (mut agents, mut tags) = (Vec::new(), tags::of_all_agents(c, &Scope::All).await?);
    unpack(&rows, |row| {
        let agent = read_agent(row)?;
        agents.push(Agent { tags: tags.remove(&agent.id).unwrap_or_default(), ..agent });
        Some(())
    })?;
    Ok(agents)
}

async fn read_marks(c: &mut MySqlConnection) -> Result<Marks, sqlx::Error> {
    let rows: Vec<(String, u32, String, i64)> =
        until_migrated::<70, _>(sqlx::query_as(MARKS).fetch_all(c).await)?;
    // The others are those of a later version.
    let known = |(object_type, id, mark, since): (String, u32, String, i64)| {
        Some((((ObjectType::from_name(&object_type)?, id), Mark::from_name(&mark)?), since))
    };
    Ok(rows.into_iter().filter_map(known).collect())
}

async fn read_changes(c: &mut MySqlConnection) -> Result<HashMap<ModuleId, Change>, sqlx::Error> {
    let rows = until_migrated::<70, _>(sqlx::query(PREDATING_MODULES).fetch_all(&mut *c).await)?;
    let mut modules = columns::modules(c, rows).await?;
    decrypt_modules(c, modules.iter_mut().collect()).await?;
    Ok(modules.iter().filter_map(|module| Some((module.id, Change::of(module)?))).collect())
}

/// Returns the channels that have delivered one of the newest notifications, or any if `newest` is `None`.
pub(super) async fn read_delivered(
    c: &mut MySqlConnection,
    newest: Option<u32>,
) -> Result<HashSet<u32>, sqlx::Error> {
    let last: u64 = sqlx::query_scalar(NEWEST_NOTIFICATION).fetch_one(&mut *c).await?;
    let after = newest.map_or(0, |count| last.saturating_sub(count.into()));
    let rows: Vec<(u32, u64)> = sqlx::query_as(DELIVERED).bind(after).fetch_all(c).await?;
    Ok(rows.into_iter().flat_map(|(channel, member)| [channel, u32::try_from(member).unwrap_or(0)]).collect())
}

fn channel_facts(all: &[NotificationChannel], delivered: &HashSet<u32>, now: i64) -> Vec<ChannelFacts> {
    let facts = |channel: &NotificationChannel| ChannelFacts {
        id: channel.id,
        name: channel.name.clone(),
        owner: GroupId(channel.owner.id),
        is_disabled: channel.disabled,
        members: channel
            .rotation()
            .map(|_| channel.on_call_channels(all, now).iter().map(|one| one.id).collect()),
        fallback: channel.fallback,
        has_delivered: delivered.contains(&channel.id),
    };
    all.iter().map(facts).collect()
}

impl Store {
    /// Reads all modules, in ranges of IDs.
    async fn packed_modules(&self) -> Result<Vec<Packed>, StoreError> {
        let (mut ranges, mut after) = (Vec::new(), 0_u32);
        while after < u32::MAX {
            let (rows, end) = read!(self, "reading modules for the coverage", |c| {
                let end = sqlx::query_scalar(END_OF_RANGE).bind(after).bind(MODULES_PER_QUERY - 1);
                let end: u32 = end.fetch_optional(&mut *c).await?.unwrap_or(u32::MAX);
                let query = sqlx::query_as(MODULES).bind(METRIC_DESCRIPTION).bind(PUSH_DESCRIPTION);
                let rows: Packed = query.bind(after).bind(end).fetch_one(&mut *c).await?;
                Ok((rows, end))
            })?;
            ranges.push(rows);
            after = end;
        }
        Ok(ranges)
    }

    /// Finds the gaps of all groups.
    #[boxed]
    pub(super) async fn survey_coverage(&self, now: i64) -> Result<Surveyed, StoreError> {
        let (alerting, channels) = (self.alerting(None).await?.unwrap_or_default(), self.channels().await?);
        let (zone, long_ago) = (self.time_zone().await?, self.clock(now).await?.cutoff_days(LONG_DAYS));
        let hits = self.limit_hits(now).await?;
        let limits = hits
            .iter()
            .map(|hit| Limit { agent: hit.agent, value: hit.limit, text: hit.to_string() })
            .collect();
        let agents = read!(self, "reading agents for the coverage", |c| read_agents(c).await)?;
        let tagged =
            self.tagged_modules(alerting.rules.iter().any(|rule| rule.scope.needs_module_tags())).await?;
        let modules = Box::pin(self.packed_modules()).await?;
        let (rules_off, groups, marks, delivered) = read!(self, "reading alerts for the coverage", |c| {
            let rules_off: Vec<(u32, u32)> = sqlx::query_as(RULES_OFF).fetch_all(&mut *c).await?;
            let groups: Vec<(u32, String)> = sqlx::query_as(MUTED_GROUPS).fetch_all(&mut *c).await?;
            let marks = read_marks(c).await?;
            Ok((rules_off, groups, marks, read_delivered(c, Some(RECENT_NOTIFICATIONS)).await?))
        })?;
        let changes =
            read!(self, "reading the modules that an update affects", |c| Ok(read_changes(c).await?))?;
        let open_providers = Box::pin(self.open_providers()).await?;
        let task = tokio::task::spawn_blocking(move || {
            let inventory = Inventory {
                hosts: hosts(agents, &modules, &tagged)?,
                alerting,
                rules_off: rules_off.into_iter().map(|(module, rule)| (ModuleId(module), rule)).collect(),
                channels: channel_facts(&channels, &delivered, now),
                groups: groups.into_iter().map(|(id, name)| (GroupId(id), name)).collect(),
                limits,
                marks,
                changes,
                open_providers,
                long_ago,
                now,
                zone,
            };
            let modules = inventory.hosts.iter().map(|host| host.modules.len()).sum();
            Ok(Surveyed { survey: survey(&inventory), modules, marks: inventory.marks })
        });
        task.await.map_err(|error| sqlx::Error::Io(error.into()))?
    }
}
