//! The command that changes the settings of one module or of thousands at once.

use super::renames::{ModuleRename, follow_in_overrides, rename_metrics};
use crate::StoreError;
use crate::db::agent_overrides;
use crate::db::audit::values::{HIDDEN_VALUE, displayed};
use crate::db::bulk::{Bulk, KEYS_PER_QUERY};
use crate::db::changes::write::{record_change, schedule};
use crate::db::columns::{
    self, MODULE_PLACEHOLDERS_WITH_ID, Reader, agent_columns, bind_module, module_columns, module_names,
};
use crate::db::command::{
    Applied, AuditAction, AuditChange, Command, CommandScope, GroupTargets, SettingsUpdate, json_ids, lookup,
};
use crate::db::encryption::modules::{decrypt_modules, encrypt_modules};
use crate::db::entity::Cascade;
use crate::db::keep_alive::KeepAlive;
use crate::db::renames::Renames;
use crate::db::schema_state::require_readable_schedules;
use crate::db::statements::statements;
use crate::db::transaction::TxAbort;
use crate::monitoring::agents::create::{COUNT_ROWS, module_bytes, run_interval_s};
use async_trait::async_trait;
use elpis_monitor::alert::Rename;
use elpis_monitor::check::http::redirects_url_secret;
use elpis_monitor::check::plugin::{redirects_argument_secret, reveals_argument_secret};
use elpis_monitor::check::push::stored_schedule;
use elpis_monitor::plugin::secrets::Plugin;
use elpis_monitor::secret_url::UrlSecrets;
use elpis_monitor::self_monitoring::is_built_in;
use elpis_monitor::setting::{
    Invalid, REPORTED_SETTINGS, Setting, SettingChange, ambiguity_warning, apply_changes, module_settings,
};
use elpis_monitor::{
    Agent, AgentId, AgentOverrides, Module, ModuleId, SettingValues, Status, StatusCounts, normalize_name,
};
use elpis_regex::Budget;
use sqlx::mysql::MySqlConnection;
use std::collections::{BTreeMap, HashMap, HashSet};

/// Maximum number of modules that one command may change.
const MAX_MODULES: usize = 10_000;

statements! {
    OWNERS = "SELECT m.id_agent_module, m.id_agent FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tagent_module m ON m.id_agent_module=v.id WHERE m.delete_pending=0";
    STATES = "SELECT s.id_agent_module, s.status FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tmodule_state s ON s.id_agent_module=v.id FOR UPDATE /*!80000 OF s */";
    AGENTS = concat!("SELECT ", agent_columns!(), " FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tagent a ON a.id_agent=v.id FOR UPDATE /*!80000 OF a */");
    MODULES = concat!("SELECT ", module_columns!(), " FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tagent_module m ON m.id_agent_module=v.id WHERE m.delete_pending=0 FOR UPDATE /*!80000 OF m */");
    /// Child agents whose cascade protection refers to a module of their parent.
    CASCADE_CHILDREN = "SELECT a.id_agent FROM tagent a JOIN tagent_own o ON o.id_agent=a.id_agent WHERE a.id_parent IN \
        (SELECT v.id FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v) \
        AND JSON_VALUE(o.own, '$.cascade_module' /*!80000 RETURNING CHAR */)<>''";
    REQUEST_RECOUNT = "UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v STRAIGHT_JOIN tagent a ON a.id_agent=v.id \
        SET a.update_module_count=?";
}

/// Updates the settings of existing modules. Columns that a service maintains automatically are not included.
pub(crate) const UPDATE: Bulk = Bulk {
    head: concat!("INSERT INTO tagent_module (id_agent_module, ", module_names!(), ") VALUES "),
    row: MODULE_PLACEHOLDERS_WITH_ID,
    tail: " ON DUPLICATE KEY UPDATE name=VALUES(name), description=VALUES(description), \
        extended_info=VALUES(extended_info), \
        module_interval=VALUES(module_interval), min=VALUES(min), max=VALUES(max), post_process=VALUES(post_process), \
        min_warning=VALUES(min_warning), max_warning=VALUES(max_warning), str_warning=VALUES(str_warning), \
        warning_inverse=VALUES(warning_inverse), percentage_warning=VALUES(percentage_warning), \
        min_critical=VALUES(min_critical), max_critical=VALUES(max_critical), str_critical=VALUES(str_critical), \
        critical_inverse=VALUES(critical_inverse), percentage_critical=VALUES(percentage_critical), \
        min_ff_event=VALUES(min_ff_event), each_ff=VALUES(each_ff), min_ff_event_normal=VALUES(min_ff_event_normal), \
        min_ff_event_warning=VALUES(min_ff_event_warning), min_ff_event_critical=VALUES(min_ff_event_critical), \
        history_data=VALUES(history_data), disabled=VALUES(disabled), quiet=VALUES(quiet), ignore_unknown=VALUES(ignore_unknown), \
        unit=VALUES(unit), \
        custom_id=VALUES(custom_id), ip_target=VALUES(ip_target), tcp_port=VALUES(tcp_port), tcp_send=VALUES(tcp_send), \
        tcp_rcv=VALUES(tcp_rcv), snmp_community=VALUES(snmp_community), snmp_oid=VALUES(snmp_oid), \
        max_timeout=VALUES(max_timeout), max_retries=VALUES(max_retries), flag=VALUES(flag)",
    idempotent: true,
};

/// Changes the settings of modules atomically.
#[derive(Clone, Debug)]
pub struct SetModules(pub Vec<SettingsUpdate<ModuleId>>);

#[async_trait]
impl Command for SetModules {
    type Output = ();
    const DESCRIPTION: &'static str = "changing modules";

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    fn check(&self) -> Result<(), StoreError> {
        match self.0.len() {
            n if n > MAX_MODULES => {
                let text = format!(
                    "cannot change {n} modules at once, the limit is {MAX_MODULES}; split the request"
                );
                Err(StoreError::invalid(text))
            }
            _ => Ok(()),
        }
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, TxAbort> {
        Ok(Applied { output: (), affected: update_modules(c, &self.0, now).await? })
    }
}

/// The current rows, locked in the same order as by every other writer.
struct LockedRows {
    agents: HashMap<AgentId, Agent>,
    modules: Vec<Module>,
    /// Statuses of the modules, read only if a module may be enabled or disabled.
    states: HashMap<ModuleId, Status>,
    overrides: HashMap<AgentId, AgentOverrides>,
}

impl LockedRows {
    async fn read(
        c: &mut MySqlConnection,
        changes: &[SettingsUpdate<ModuleId>],
    ) -> Result<LockedRows, TxAbort> {
        let ids = json_ids(changes.iter().map(|change| change.id.0));
        let owners: Vec<(u32, u32)> = sqlx::query_as(OWNERS).bind(&ids).fetch_all(&mut *c).await?;
        let mut agent_ids: HashSet<u32> = owners.iter().map(|(_, agent)| *agent).collect();
        if changes.iter().any(|change| change.values.contains_key("name")) {
            let parents = json_ids(agent_ids.iter().copied());
            let children: Vec<u32> =
                sqlx::query_scalar(CASCADE_CHILDREN).bind(parents).fetch_all(&mut *c).await?;
            agent_ids.extend(children);
        }
        let agents_json = json_ids(agent_ids.into_iter());
        let mut states = HashMap::new();
        if changes.iter().any(|change| change.values.contains_key("disabled")) {
            let rows: Vec<(u32, u8)> = sqlx::query_as(STATES).bind(&ids).fetch_all(&mut *c).await?;
            states
                .extend(rows.into_iter().filter_map(|(id, n)| Some((ModuleId(id), Status::from_number(n)?))));
            let mut agents: Vec<u32> = owners.iter().map(|(_, agent)| *agent).collect();
            agents.sort_unstable();
            agents.dedup();
            COUNT_ROWS.run(c, &agents, |_| 8, |q, agent| q.add(*agent)).await?;
        }
        let agents = sqlx::query(AGENTS).bind(&agents_json).fetch_all(&mut *c).await?;
        let agents = agents
            .iter()
            .map(|row| columns::agent(&mut Reader::new(row)).map(|(agent, _)| (agent.id, agent)));
        let agents: HashMap<AgentId, Agent> = agents.collect::<Result<_, _>>()?;
        let rows = sqlx::query(MODULES).bind(&ids).fetch_all(&mut *c).await?;
        let mut modules = columns::modules(c, rows).await?;
        let scope = CommandScope::current();
        let group = |module: &Module| agents.get(&module.agent).map_or(0, |agent| agent.group.0);
        modules.retain(|module| scope.view.contains(group(module)));
        modules.iter().try_for_each(|module| scope.require_write(group(module)))?;
        let visible: Vec<ModuleId> = modules.iter().map(|module| module.id).collect();
        crate::monitoring::alerts::compound::scope::require_modules(c, &visible).await?;
        decrypt_modules(c, modules.iter_mut().collect()).await?;
        let overrides = agent_overrides::load_by_ids(c, &agents_json).await?;
        Ok(LockedRows { agents, modules, states, overrides })
    }
}

/// Returns the value of a module's setting as users may see it.
pub fn displayed_value(setting: &Setting<Module>, module: &Module) -> String {
    displayed(setting.type_for(module), &(setting.get)(module))
}

/// Fails if a change would send a secret in a URL or in a plugin's arguments, which the caller has not entered, to another
/// host. Administrators can read all secrets from a backup, and so are exempt, unless another plugin would show the secret
/// to viewers.
fn require_entered_secret(before: &Module, after: &Module, values: &SettingValues) -> Result<(), Invalid> {
    let (Some(old), Some(new)) = (&before.check, &after.check) else { return Ok(()) };
    let is_kept = values.get("url").is_none_or(|url| UrlSecrets::Parameters.is_masked(url));
    if is_kept && redirects_url_secret(old, new) && !CommandScope::current().is_unrestricted() {
        return Err(Invalid::field(
            "url",
            "enter the URL with its secret again to change the target or the proxy",
        ));
    }
    let is_kept = values
        .get("plugin_arguments")
        .is_none_or(|text| UrlSecrets::Arguments(Plugin::of(old)).is_masked(text));
    let is_redirected = redirects_argument_secret(old, new) && !CommandScope::current().is_unrestricted();
    if is_kept && (is_redirected || reveals_argument_secret(old, new)) {
        return Err(Invalid::field(
            "plugin_arguments",
            "enter the arguments with their secret again to change the target, the plugin or its input",
        ));
    }
    Ok(())
}

/// Applies the updates and returns the modules that changed.
pub(crate) async fn update_modules(
    c: &mut MySqlConnection,
    changes: &[SettingsUpdate<ModuleId>],
    now: i64,
) -> Result<Vec<AuditChange>, TxAbort> {
    Box::pin(update_and_announce(c, changes, now, None)).await
}

/// Returns whether selectors must lose a former name.
type IsRetired<'a> = &'a (dyn Fn(&str) -> bool + Sync);

/// Like [`update_modules`], for names that lose a secret. Selectors lose the former names that `is_retired` accepts, even where
/// they apply to all agents.
pub(crate) async fn update_retiring_names(
    c: &mut MySqlConnection,
    changes: &[SettingsUpdate<ModuleId>],
    now: i64,
    is_retired: IsRetired<'_>,
) -> Result<Vec<AuditChange>, TxAbort> {
    Box::pin(update_and_announce(c, changes, now, Some(is_retired))).await
}

/// `is_retired` is `None` unless the names lose a secret.
async fn update_and_announce(
    c: &mut MySqlConnection,
    changes: &[SettingsUpdate<ModuleId>],
    now: i64,
    is_retired: Option<IsRetired<'_>>,
) -> Result<Vec<AuditChange>, TxAbort> {
    let mut locked = LockedRows::read(c, changes).await?;
    let by_id: HashMap<ModuleId, &SettingsUpdate<ModuleId>> =
        changes.iter().map(|change| (change.id, change)).collect();
    if let ([only], true) = (changes, locked.modules.is_empty()) {
        return Err(StoreError::NotFound(format!(
            "module {}; `elpis module list` lists all modules",
            only.id
        ))
        .into());
    }
    let (mut rows, mut affected, mut due) = (Vec::new(), Vec::new(), Vec::new());
    let mut counts: BTreeMap<AgentId, StatusCounts> = BTreeMap::new();
    let (mut renamed, mut overrides_changed_for) = (Vec::new(), HashSet::new());
    let (mut keep_alive, mut budget) = (KeepAlive::start(), Budget::default());
    for before in &locked.modules {
        keep_alive.tick(c).await?;
        let (Some(update), Some(agent)) = (by_id.get(&before.id), locked.agents.get(&before.agent)) else {
            continue;
        };
        let subject = format!("module {} of {}", before.name, agent.alias);
        update.ensure_unchanged(&subject, module_settings(), before)?;
        let is_hidden = |name: &str| {
            module_settings()
                .iter()
                .any(|one| one.name == name && displayed_value(one, before) == HIDDEN_VALUE)
        };
        let (cleared, mut values) = update.split(&REPORTED_SETTINGS);
        // A client may submit the settings that it has read.
        values.retain(|name, input| *input != HIDDEN_VALUE || !is_hidden(name));
        let mut module = before.clone();
        let changed = budget
            .run(|| apply_changes(module_settings(), &mut module, &values))
            .map_err(|why| StoreError::invalid_in(&subject, why))?;
        if module.check != before.check {
            require_entered_secret(before, &module, &values)
                .map_err(|why| StoreError::invalid_in(&subject, why))?;
            budget.run(|| module.validate_check()).map_err(|why| StoreError::invalid_in(&subject, why))?;
        }
        let agent_overrides = locked.overrides.entry(agent.id).or_default();
        let override_count = agent_overrides.pinned.len();
        agent_overrides.pinned.retain(|(of, name)| *of != before.id || !cleared.contains(name));
        let mut new_overrides = Vec::new();
        // Settings that the agent's next report would overwrite become overrides. Reports only set thresholds
        // that are off, so a threshold needs an override when it is turned off. The built-in agent also
        // reports thresholds, and an export must distinguish an operator's thresholds from those.
        let is_reported_threshold = |one: &SettingChange| {
            matches!(one.name, "warning" | "critical") && (one.values.1 == "none" || is_built_in(&agent.name))
        };
        let is_reported = |one: &&SettingChange| {
            !module.is_check() && (REPORTED_SETTINGS.contains(&one.name) || is_reported_threshold(one))
        };
        for one in changed.iter().filter(is_reported) {
            if !agent_overrides.is_pinned(module.id, one.name) && !cleared.iter().any(|name| name == one.name)
            {
                agent_overrides.pin(module.id, one.name);
                new_overrides.push(one.name.to_owned());
            }
        }
        let overrides_changed = agent_overrides.pinned.len() != override_count || !new_overrides.is_empty();
        if overrides_changed {
            overrides_changed_for.insert(agent.id);
        }
        if module == *before {
            if overrides_changed {
                affected.push(
                    AuditChange::new(AuditAction::Changed, "module", before.id.0, &before.name)
                        .with_agent(&agent.alias),
                );
            }
            continue;
        }
        if module.name != before.name {
            renamed.push(ModuleRename::new(before, &module.name));
        }
        if module.disabled != before.disabled
            && let Some(status) = locked.states.get(&module.id)
        {
            counts.entry(agent.id).or_default().add(*status, if module.disabled { -1 } else { 1 });
        }
        if let Some(check) = module.check.as_mut() {
            // A check whose settings changed runs immediately.
            check.forced |= !module.disabled && before.check.as_ref() != Some(&*check);
        }
        if module.is_check() && run_interval_s(agent, &module) != run_interval_s(agent, before) {
            due.push((module.id, now, run_interval_s(agent, &module)));
        }
        let has_new_threshold = (&module.warning, &module.critical) != (&before.warning, &before.critical);
        let warning = module.threshold_warning().filter(|_| has_new_threshold);
        let warning = warning.or_else(|| ambiguity_warning(&values, &changed, module.is_text()));
        let audit_change = AuditChange::new(AuditAction::Changed, "module", module.id.0, &before.name)
            .with_agent(&agent.alias)
            .with_summary(warning.unwrap_or_default());
        affected.push(AuditChange { overrides: new_overrides, ..audit_change.with_changes(changed) });
        rows.push(module);
    }
    Box::pin(rename_metrics(c, &mut renamed, &mut rows, &locked.overrides)).await?;
    overrides_changed_for.extend(follow_in_overrides(&renamed, &locked.agents, &mut locked.overrides));
    ensure_unique_names(c, &renamed, &rows).await?;
    if !counts.is_empty() {
        let to_recount = json_ids(counts.keys().map(|agent| agent.0));
        let counts: Vec<(AgentId, StatusCounts)> = counts.into_iter().collect();
        crate::db::states::write::counts(c, &counts).await?;
        // The data server may commit one more status change within the next second, so the purge job recounts
        // these agents' modules.
        sqlx::query(REQUEST_RECOUNT).bind(to_recount).bind(now).execute(&mut *c).await?;
    }
    let bind = |q: &mut crate::db::bulk::Binder, module: &Module| {
        q.add(module.id.0);
        bind_module(q, module);
    };
    let previous: HashMap<ModuleId, &Module> =
        locked.modules.iter().map(|module| (module.id, module)).collect();
    let versions: Vec<_> = rows
        .iter()
        .filter_map(|module| Some((locked.agents.get(&module.agent)?, *previous.get(&module.id)?, module)))
        .collect();
    require_readable_schedules(c, &changed_schedules(&versions)).await?;
    crate::admin::credentials::usage::record_changed(c, &versions).await?;
    crate::admin::plugins::usage::record_changed(c, &versions).await?;
    let alert_tags = versions.iter().map(|(agent, before, after)| {
        (agent.group.0, after.tags().assigned.alerts_added_to(&before.tags().assigned))
    });
    let alert_tags = alert_tags.collect();
    crate::monitoring::alerts::tag_access::require_assignable(c, alert_tags, now).await?;
    let toggled = versions.iter().filter(|(_, before, after)| before.disabled != after.disabled);
    let toggled: Vec<_> = toggled.map(|(agent, _, module)| (agent.id, module.id, module.disabled)).collect();
    Box::pin(crate::monitoring::availability::record_disabled(c, &toggled, now)).await?;
    let enabled: Vec<u32> =
        toggled.iter().filter(|(.., disabled)| !disabled).map(|(_, id, _)| id.0).collect();
    if !enabled.is_empty() {
        Cascade::ModulesEnabled { ids: &enabled, now }.run(c).await?;
    }
    encrypt_modules(c, &mut rows).await?;
    UPDATE.run(c, &rows, module_bytes, bind).await?;
    schedule(c, &due).await?;
    let overrides: Vec<(AgentId, AgentOverrides)> = overrides_changed_for
        .iter()
        .filter_map(|agent| Some((*agent, locked.overrides.remove(agent)?)))
        .collect();
    agent_overrides::write(c, &overrides).await?;
    let announcement = |ModuleRename { cause, agent, from, to, .. }| {
        let agent = locked.agents.get(&agent)?.clone();
        let (hides_secret, is_retired) = (is_retired.is_some(), is_retired.is_some_and(|test| test(&from)));
        Some((cause.0, Rename { agent, is_module: true, from, to, hides_secret, is_retired }))
    };
    let renames = renamed.into_iter().filter_map(announcement).collect();
    Box::pin(Renames::announce(c, renames, &mut affected)).await?;
    let changed: HashSet<AgentId> =
        rows.iter().map(|module| module.agent).chain(overrides_changed_for).collect();
    record_change(c, locked.agents.values().filter(|agent| changed.contains(&agent.id))).await?;
    Ok(affected)
}

/// Fails if the renames would give two modules of an agent the same name.
async fn ensure_unique_names(
    c: &mut MySqlConnection,
    renamed: &[ModuleRename],
    rows: &[Module],
) -> Result<(), TxAbort> {
    let mut agents: Vec<AgentId> = renamed.iter().map(|one| one.agent).collect();
    agents.sort_unstable();
    agents.dedup();
    let new: HashMap<u32, &str> = rows.iter().map(|module| (module.id.0, module.name.as_str())).collect();
    for part in agents.chunks(KEYS_PER_QUERY) {
        for existing in lookup::modules_by_agent(c, part).await?.into_values() {
            let mut names = HashSet::new();
            for (id, name) in &existing {
                let name = new.get(id).copied().unwrap_or(name);
                if !names.insert(normalize_name(name)) {
                    let text =
                        format!("the agent would have two modules named {name:?}; nothing was changed");
                    return Err(StoreError::Conflict(text).into());
                }
            }
        }
    }
    Ok(())
}

/// Returns the new schedules of the push checks among modules before and after a change.
fn changed_schedules<'a>(versions: &[(&Agent, &Module, &'a Module)]) -> Vec<&'a str> {
    let changed =
        versions.iter().filter(|(_, before, after)| stored_schedule(before) != stored_schedule(after));
    changed.map(|&(_, _, after)| stored_schedule(after)).collect()
}
