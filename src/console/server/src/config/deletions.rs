//! The sections whose objects can be pruned, and the commands that delete them.

use elpis_access::{Access, Preset};
use elpis_console_core::auth::Caller;
use elpis_console_core::http::error::ApiError;
use elpis_monitor::self_monitoring::is_built_in;
use elpis_monitor::{AgentId, ModuleId, normalize_name};
use elpis_store::custom_fields::DeleteCustomField;
use elpis_store::derived::{DeleteDerived, Kind};
use elpis_store::menu_links::MenuLink;
use elpis_store::news::NewsItem;
use elpis_store::plugins::{DeleteProgram, ProgramKind};
use elpis_store::policies::{DeletePolicy, Removal};
use elpis_store::record::DeleteRecord;
use elpis_store::remote::DeleteTarget;
use elpis_store::report_schedules::DeleteSchedule;
use elpis_store::traps::{DeleteTrapFilter, DeleteTrapRule, DeleteTrapUser};
use elpis_store::{self as store, AnyCommand, Declared};
use std::collections::HashMap;

/// The sections of objects that are deleted by name, each with its command.
type ByName = (&'static str, fn(String, &Access) -> AnyCommand);

const BY_NAME: &[ByName] = &[
    ("alert_commands", |name, _| DeleteProgram(ProgramKind::AlertCommand, name).into()),
    ("channels", |name, _| store::DeleteChannel(name).into()),
    ("compounds", |name, _| store::DeleteCompound(name).into()),
    ("credentials", |name, _| store::credentials::DeleteCredential(name).into()),
    ("custom_fields", |name, _| DeleteCustomField(name).into()),
    ("discovery", |name, _| store::discovery::DeleteTask(name).into()),
    ("export_targets", |name, _| store::DeleteExportTarget(name).into()),
    ("groups", |name, _| store::DeleteGroup(name).into()),
    ("identity_providers", |name, actor| {
        store::identity_providers::DeleteProvider { actor: actor.clone(), name }.into()
    }),
    ("incident_sources", |name, _| store::incidents::DeleteSource(name).into()),
    ("menu_links", |name, _| DeleteRecord::<MenuLink>::new(name).into()),
    ("mibs", |name, _| store::mibs::DeleteMibFile(name).into()),
    ("plugins", |name, _| DeleteProgram(ProgramKind::Plugin, name).into()),
    (POLICIES, |name, _| DeletePolicy { name, removal: Removal::Delete }.into()),
    ("roles", |name, actor| store::access::DeleteRole { actor: actor.clone(), name }.into()),
    ("rules", |name, _| store::DeleteRule(name).into()),
    ("sites", |name, _| store::sites::DeleteSite(name).into()),
    ("status_pages", |name, _| store::status_pages::DeleteStatusPage(name).into()),
    ("sync_remotes", |name, _| store::DeleteSyncRemote(name).into()),
    ("templates", |name, _| store::templates::DeleteTemplate(name).into()),
    ("trap_filters", |name, _| DeleteTrapFilter(name).into()),
    ("trap_rules", |name, _| DeleteTrapRule(name).into()),
    ("trap_users", |name, _| DeleteTrapUser(name).into()),
    ("users", |name, actor| store::DeleteUser { actor: actor.clone(), name }.into()),
];

/// The sections of objects that are deleted by ID, each with the key of its items' container, and its command.
type ById = (&'static str, Option<&'static str>, fn(u32) -> AnyCommand);

const BY_ID: &[ById] = &[
    ("dashboards", Some(GROUP), |id| store::dashboards::DeleteDashboard(id).into()),
    ("maps", Some(GROUP), |id| store::maps::DeleteMap(id).into()),
    (NEWS, None, |id| DeleteRecord::<NewsItem>::new(id.to_string()).into()),
    ("predictions", Some(AGENT), |id| DeleteDerived(Kind::Prediction, ModuleId(id)).into()),
    ("reports", Some(GROUP), |id| store::reports::PruneReport(id).into()),
    ("saved_graphs", Some(GROUP), |id| store::saved_graphs::DeleteGraph(id).into()),
    ("services", Some(AGENT), |id| DeleteDerived(Kind::Service, ModuleId(id)).into()),
    ("synthetic_modules", Some(AGENT), |id| DeleteDerived(Kind::Synthetic, ModuleId(id)).into()),
];
const AGENT: &str = "agent";
const GROUP: &str = "group";
const NEWS: &str = "news";
const REMOTE_TARGETS: &str = "remote_targets";
const SCHEDULES: &str = "report_schedules";
pub(super) const POLICIES: &str = "policies";
/// The sections whose objects take samples or published updates with them.
const WITH_HISTORY: [&str; 8] = [
    Declared::AGENTS,
    Declared::MODULES,
    "compounds",
    POLICIES,
    "predictions",
    "services",
    "status_pages",
    "synthetic_modules",
];

/// Returns the keys with the container and the name of a section's items; `None` = they cannot be pruned.
pub(super) fn identity_keys(section: &str) -> Option<(Option<&'static str>, &'static str)> {
    match section {
        NEWS => Some((None, "title")),
        REMOTE_TARGETS => Some((Some(AGENT), "protocol")),
        SCHEDULES => Some((Some("owner"), "name")),
        _ if BY_NAME.iter().any(|(key, _)| *key == section) => Some((None, "name")),
        _ => BY_ID.iter().find(|(key, ..)| *key == section).map(|(_, container, _)| (*container, "name")),
    }
}

/// Returns whether an object's container is a group.
pub(super) fn is_in_group(object: &Declared) -> bool {
    identity_keys(&object.section).is_some_and(|(container, _)| container == Some(GROUP))
}

pub(super) fn has_history(object: &Declared) -> bool {
    WITH_HISTORY.contains(&object.section.as_str())
}

/// Returns whether every cluster has the object, so that a file can change it but never owns it.
pub(super) fn is_permanent(object: &Declared) -> bool {
    match object.section.as_str() {
        Declared::AGENTS => is_built_in(&object.name),
        Declared::MODULES => is_built_in(&object.container),
        "groups" => normalize_name(&object.name) == "unknown",
        "roles" => Preset::from_name(&object.name).is_some(),
        _ => false,
    }
}

/// Returns each recorded object with the command that deletes it; `None` = there is nothing to delete.
pub(super) async fn commands(
    caller: &Caller,
    objects: Vec<Declared>,
) -> Result<Vec<(Declared, Option<AnyCommand>)>, ApiError> {
    let (stored, mut targets) = (caller.store()?, HashMap::new());
    if objects.iter().any(|one| one.section == REMOTE_TARGETS) {
        for one in stored.all_remote_targets().await? {
            targets.insert(
                one.id,
                DeleteTarget { agent: format!("id:{}", one.agent.0), protocol: one.protocol },
            );
        }
    }
    let with_command = |object: Declared| {
        let command: Option<AnyCommand> = match object.section.as_str() {
            Declared::AGENTS => Some(store::DeleteAgent(AgentId(object.id)).into()),
            Declared::MODULES => Some(store::DeleteModule(ModuleId(object.id)).into()),
            REMOTE_TARGETS => targets.remove(&object.id).map(AnyCommand::from),
            SCHEDULES => {
                Some(DeleteSchedule { requester: caller.schedule_requester(), id: object.id }.into())
            }
            section => match BY_NAME.iter().find(|(key, _)| *key == section) {
                Some((_, command)) => Some(command(object.name.clone(), caller.access())),
                None => {
                    BY_ID.iter().find(|(key, ..)| *key == section).map(|(.., command)| command(object.id))
                }
            },
        };
        (object, command)
    };
    Ok(objects.into_iter().map(with_command).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_list_is_pruned_or_known_not_to_be() {
        let sections = elpis_console_core::config::sections(&crate::features::FEATURES);
        let lists = sections.iter().filter(|section| (section.schema)()["type"] == "array");
        let (pruned, mut others): (Vec<&str>, Vec<&str>) =
            lists.map(|section| section.key).partition(|key| identity_keys(key).is_some());
        assert_eq!(pruned.len(), BY_NAME.len() + BY_ID.len() + 2);
        others.sort_unstable();
        // Agents are taken from the plan, which knows the names of their checks. The manual lists the rest.
        assert_eq!(others.join(" "), "agents downtimes module_alerts on_call_overrides remote_recording");
    }
}
