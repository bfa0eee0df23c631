//! The table of all API operations. The routes, the OpenAPI document, the required permissions and the CLI
//! options are generated from it.

mod openapi;

pub(crate) use openapi::document;

use crate::access::password;
use crate::access::require_permission;
use crate::app::App;
use crate::{api, certificate, cluster_admin, emergency, join, purge, retention, update};
use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::routing::{MethodRouter, delete, get, patch, post, put};
use elpis_monitor::Permission::{self, Change, ChangeOwn, Read};
use elpis_monitor::setting::{AGENT_SETTINGS, FieldType, MODULE_SETTINGS, Setting};
use elpis_store::{
    AlertMode, CHANNEL_SETTINGS, COMPOUND_SETTINGS, DELIVERY_SETTINGS, GENERAL_SETTINGS, GROUP_SETTINGS,
    HISTORY_RETENTION_SETTINGS, HISTORY_SETTINGS, RULE_SETTINGS,
};
use std::sync::Arc;

/// The location of a parameter in a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ParamLocation {
    /// In the URL path.
    Path,
    /// In the query string.
    Query,
    /// In the JSON body.
    Body,
    /// In the `settings` object of the JSON body.
    Settings,
}

/// A parameter of an operation.
#[derive(Clone, Copy, Debug)]
pub struct Field {
    /// The parameter's name. The CLI option uses dashes instead of underscores.
    pub name: &'static str,
    /// A short description.
    pub help: &'static str,
    /// The parameter's location in the request.
    pub location: ParamLocation,
    /// The type of the value.
    pub field_type: FieldType,
    /// Whether the parameter is required.
    pub required: bool,
}

/// An API operation.
#[derive(Debug)]
pub struct Operation {
    /// The operation's name, as used in the audit log and by the CLI.
    pub name: &'static str,
    /// A one-sentence summary.
    pub help: &'static str,
    /// The HTTP method, such as `GET` or `POST`.
    pub method: &'static str,
    /// The route, with parameter names in braces.
    pub path: &'static str,
    /// The required permission.
    pub permission: Permission,
    /// Whether the operation is available only on the local socket.
    pub local: bool,
    fields: fn() -> Vec<Field>,
    handler: fn() -> MethodRouter<Arc<App>>,
}

impl Operation {
    /// Returns the operation's parameters.
    pub fn fields(&self) -> Vec<Field> {
        (self.fields)()
    }

    /// Returns the operation with the given name.
    pub fn by_name(name: &str) -> Option<&'static Operation> {
        OPERATIONS.iter().find(|operation| operation.name == name)
    }
}

const fn arg(
    location: ParamLocation,
    name: &'static str,
    field_type: FieldType,
    required: bool,
    help: &'static str,
) -> Field {
    Field { name, help, location, field_type, required }
}
const fn path(name: &'static str, help: &'static str) -> Field {
    arg(ParamLocation::Path, name, FieldType::Text, true, help)
}
const fn query(name: &'static str, field_type: FieldType, help: &'static str) -> Field {
    arg(ParamLocation::Query, name, field_type, false, help)
}
const fn body(name: &'static str, field_type: FieldType, help: &'static str) -> Field {
    arg(ParamLocation::Body, name, field_type, false, help)
}
const fn required_body(name: &'static str, field_type: FieldType, help: &'static str) -> Field {
    arg(ParamLocation::Body, name, field_type, true, help)
}

fn settings<T>(location: ParamLocation, list: &'static [Setting<T>]) -> impl Iterator<Item = Field> {
    list.iter().map(move |setting| arg(location, setting.name, setting.field_type, false, setting.help))
}

const AGENT_NAME: Field = path("agent", "Agent name, alias, or ID such as id:12");
const MODULE_ID: Field = path("id", "Module ID");
const AGENT_FILTER: Field =
    query("agent", FieldType::Text, "Filter by agent: its name, or an ID such as id:12");
const FROM: Field = query(
    "from",
    FieldType::Time,
    "Start time, as Unix seconds or a time such as 2026-12-26 22:00 or 2h ago",
);
const TO: Field = query("to", FieldType::Time, "End time, in the same format as the start time");
const DRY_RUN: Field =
    body("dry_run", FieldType::Boolean, "Show what would change without changing anything");
const NO_PARAMS: fn() -> Vec<Field> = Vec::new;

macro_rules! op {
    ($name:literal, $method:ident $path:literal, $needs:expr, $handler:path, $takes:expr, $help:literal) => {
        op!($name, $method $path, $needs, $handler, $takes, $help, false, |route| route)
    };
    ($name:literal, $method:ident $path:literal, $needs:expr, $handler:path, $takes:expr, $help:literal, $local:literal,
     |$route:ident| $more:expr) => {
        Operation {
            name: $name,
            help: $help,
            method: stringify!($method),
            path: $path,
            permission: $needs,
            local: $local,
            fields: $takes,
            handler: || {
                let $route = method!($method, $handler);
                $more
            },
        }
    };
}
macro_rules! method {
    (GET, $handler:path) => {
        get($handler)
    };
    (POST, $handler:path) => {
        post($handler)
    };
    (PUT, $handler:path) => {
        put($handler)
    };
    (PATCH, $handler:path) => {
        patch($handler)
    };
    (DELETE, $handler:path) => {
        delete($handler)
    };
}

/// All operations, in the order of the OpenAPI document.
pub static OPERATIONS: &[Operation] = &[
    op!("agent list", GET "/api/v1/agents", Read, api::agents::list, NO_PARAMS, "List all agents"),
    op!("agent show", GET "/api/v1/agents/{agent}", Read, api::agents::show, || vec![AGENT_NAME],
        "Show an agent, its settings, and any parts of its reports that could not be interpreted"),
    op!("agent add", POST "/api/v1/agents", Change, api::agents::add,
        || std::iter::once(required_body("name", FieldType::Text, "Agent name")).chain(settings(ParamLocation::Settings, AGENT_SETTINGS)).collect(),
        "Add an agent that has not reported yet"),
    op!("agent set", PATCH "/api/v1/agents/{agent}", Change, api::agents::set,
        || std::iter::once(AGENT_NAME).chain(settings(ParamLocation::Body, AGENT_SETTINGS)).collect(),
        "Change an agent's settings"),
    op!("agent set many", POST "/api/v1/agents/set", Change, api::agents::set_many,
        || [required_body("name", FieldType::Text, "Agent name pattern; * is a wildcard"), DRY_RUN].into_iter()
            .chain(settings(ParamLocation::Settings, AGENT_SETTINGS)).collect(),
        "Change the settings of several agents at once"),
    op!("agent copy-checks", POST "/api/v1/agents/{agent}/copy-checks", Change, api::agents::copy_checks,
        || vec![AGENT_NAME, required_body("from", FieldType::Text, "Agent to copy the checks from")],
        "Copy another agent's checks to an agent"),
    op!("agent delete", DELETE "/api/v1/agents/{agent}", Change, api::agents::delete,
        || vec![path("agent", "Agent name, or an ID such as id:12")], "Delete an agent and its modules"),
    op!("module list", GET "/api/v1/modules", Read, api::modules::list, || vec![AGENT_FILTER], "List modules and their states"),
    op!("module show", GET "/api/v1/modules/{id}", Read, api::modules::show, || vec![MODULE_ID],
        "Show a module and its settings"),
    op!("module history", GET "/api/v1/modules/{id}/history", Read, api::modules::history,
        || vec![MODULE_ID, FROM, TO,
            query("limit", FieldType::Number, "Maximum number of samples")],
        "List a module's stored samples, newest first"),
    op!("module data", GET "/api/v1/modules/{id}/data", Read, api::series::show,
        || vec![MODULE_ID, query("from", FieldType::Time, "Start time, as Unix seconds or a time such as 2h ago. Defaults to one day before the end"),
            query("to", FieldType::Time, "End time, in the same format as the start time. Defaults to now"),
            query("points", FieldType::Number, "Maximum number of points, from 1 to 5000"),
            query("format", FieldType::Text, "Output format: json (default) or csv")],
        "Show a module's history as a time series, with the minimum, average and maximum of each \
         interval"),
    op!("module try", GET "/api/v1/modules/{id}/try", Read, api::modules::preview,
        || vec![MODULE_ID, query("warning", FieldType::Range, "Warning threshold to preview"), query("critical", FieldType::Range, "Critical threshold to preview")],
        "Preview thresholds: show how often a module would have been warning or critical in the last \
         day"),
    op!("module set", PATCH "/api/v1/modules/{id}", Change, api::modules::set,
        || std::iter::once(MODULE_ID).chain(settings(ParamLocation::Body, MODULE_SETTINGS)).collect(),
        "Change the settings and thresholds of a module or check"),
    op!("module set many", POST "/api/v1/modules/set", Change, api::modules::set_many,
        || [body("name", FieldType::Text, "Module name pattern; * is a wildcard"),
            body("agent", FieldType::Text, "Agent name pattern; * is a wildcard"),
            body("checks", FieldType::Boolean, "Select only network checks"),
            body("ids", FieldType::Text, "Module IDs, instead of name patterns"), DRY_RUN]
            .into_iter().chain(settings(ParamLocation::Settings, MODULE_SETTINGS)).collect(),
        "Change the settings of several modules at once"),
    op!("module run", POST "/api/v1/modules/{id}/run", Change, api::modules::run, || vec![MODULE_ID], "Run a network check now"),
    op!("module delete", DELETE "/api/v1/modules/{id}", Change, api::modules::delete, || vec![MODULE_ID], "Delete a module"),
    op!("check list", GET "/api/v1/checks", Read, api::checks::list, NO_PARAMS, "List network checks with their targets and intervals"),
    op!("check add", POST "/api/v1/checks", Change, api::checks::add, api::checks::fields, "Add a network check"),
    op!("check add many", POST "/api/v1/checks/bulk", Change, api::checks::add_many,
        || vec![required_body("checks", FieldType::Text, "List of checks, each with the same fields as a single check")], "Add several network checks at once"),
    op!("group list", GET "/api/v1/groups", Read, api::groups::list, NO_PARAMS, "List agent groups"),
    op!("group add", POST "/api/v1/groups", Change, api::groups::add,
        || settings(ParamLocation::Body, GROUP_SETTINGS).map(|field| Field { required: field.name == "name", ..field }).collect(), "Add a group"),
    op!("group set", PATCH "/api/v1/groups/{group}", Change, api::groups::set,
        || std::iter::once(path("group", "Group name")).chain(settings(ParamLocation::Body, GROUP_SETTINGS)).collect(),
        "Rename a group or change its settings"),
    op!("group delete", DELETE "/api/v1/groups/{group}", Change, api::groups::delete, || vec![path("group", "Group name")],
        "Delete an empty group"),
    op!("problem list", GET "/api/v1/problems", Read, api::problems::list,
        || vec![query("limit", FieldType::Number, "Maximum number of problems, up to 10,000. The X-Total-Count header holds the total"),
            query("offset", FieldType::Number, "Number of problems to skip")],
        "List current problems, most severe and newest first, with their acknowledgements and \
         notifications"),
    op!("problem ack", POST "/api/v1/problems/{id}/ack", Change, api::problems::acknowledge,
        || vec![path("id", "Problem ID"), body("note", FieldType::Text, "Note for other users"),
            body("until", FieldType::Time, "End of the snooze, as Unix seconds or a time such as tomorrow 08:00; 0 = until it is resolved or gets worse"),
            body("for", FieldType::Duration, "Duration of the snooze, such as 2 h, instead of an end time")],
        "Acknowledge a problem, which stops its notifications"),
    op!("problem release", DELETE "/api/v1/problems/{id}/ack", Change, api::problems::unacknowledge,
        || vec![path("id", "Problem ID")], "Unacknowledge a problem"),
    op!("downtime list", GET "/api/v1/downtimes", Read, api::downtimes::list, NO_PARAMS, "List scheduled downtimes"),
    op!("downtime add", POST "/api/v1/downtimes", Change, api::downtimes::add,
        || vec![body("agent", FieldType::Text, "Agent name pattern; * is a wildcard"),
            body("module", FieldType::Text, "Module name pattern, to limit the downtime to some of the agents' modules"),
            body("group", FieldType::Text, "Agent group, including its subgroups"),
            required_body("for", FieldType::Duration, "Duration, such as 30 min, 1h30m or 1 d"),
            body("from", FieldType::Time, "Start time, as Unix seconds or a time such as +2h or 2026-12-26 22:00; 0 = now"),
            body("every", FieldType::Text, "Repeat: daily 02:00, mon-fri 22:00, 1 02:00 (the first of each month), last 23:00 or a cron pattern"),
            body("reason", FieldType::Text, "Reason for the downtime, shown to other users")],
        "Schedule a downtime, which suppresses alerts, starting now or later"),
    op!("downtime end", DELETE "/api/v1/downtimes/{id}", Change, api::downtimes::end, || vec![path("id", "Downtime ID")],
        "End an active downtime or cancel a scheduled one"),
    op!("alert setup", POST "/api/v1/alerts/setup", Change, api::alerts::setup,
        || [body("mail", FieldType::Text, "Email addresses to notify of problems"),
            body("webhook", FieldType::Text, "Webhook URL to notify: Slack, Teams, ntfy or a custom endpoint")]
            .into_iter().chain(settings(ParamLocation::Body, DELIVERY_SETTINGS)).collect(),
        "Set up alerting: create a notification channel and rules for modules that are critical or \
         send no data"),
    op!("alert test", POST "/api/v1/alerts/test", Change, api::alerts::test, || vec![body("way", FieldType::Text, "Channel name; empty = all channels")],
        "Send a test notification"),
    op!("alert ways", GET "/api/v1/alerts/ways", Read, api::alerts::list_channels, NO_PARAMS, "List notification channels"),
    op!("alert commands", GET "/api/v1/alerts/commands", Read, api::commands::commands, NO_PARAMS,
        "List the alert commands on the responding node, with the channels that use them"),
    op!("alert way set", PUT "/api/v1/alerts/ways/{name}", Change, api::alerts::put_channel,
        || std::iter::once(path("name", "Channel name")).chain(settings(ParamLocation::Body, CHANNEL_SETTINGS)).collect(),
        "Add or change a notification channel"),
    op!("alert way delete", DELETE "/api/v1/alerts/ways/{name}", Change, api::alerts::delete_channel,
        || vec![path("name", "Channel name")], "Delete a notification channel that no rule uses"),
    op!("alert rules", GET "/api/v1/alerts/rules", Read, api::alerts::list_rules, NO_PARAMS, "List alert rules"),
    op!("alert rule set", PUT "/api/v1/alerts/rules/{name}", Change, api::alerts::put_rule,
        || std::iter::once(path("name", "Rule name")).chain(settings(ParamLocation::Body, RULE_SETTINGS)).collect(),
        "Add or change an alert rule"),
    op!("alert rule delete", DELETE "/api/v1/alerts/rules/{name}", Change, api::alerts::delete_rule,
        || vec![path("name", "Rule name")], "Delete an alert rule"),
    op!("alert compounds", GET "/api/v1/alerts/compounds", Read, api::alerts::list_compounds, NO_PARAMS,
        "List compound alerts, which combine other alerts"),
    op!("alert compound set", PUT "/api/v1/alerts/compounds/{name}", Change, api::alerts::put_compound,
        || std::iter::once(path("name", "Name of the compound alert")).chain(settings(ParamLocation::Body, COMPOUND_SETTINGS)).collect(),
        "Add or change a compound alert"),
    op!("alert compound delete", DELETE "/api/v1/alerts/compounds/{name}", Change, api::alerts::delete_compound,
        || vec![path("name", "Name of the compound alert")], "Delete a compound alert and its module"),
    op!("alert delivery", GET "/api/v1/alerts/delivery", Read, api::alerts::delivery, NO_PARAMS,
        "Show the notification delivery settings: SMTP server, sender and console URL"),
    op!("alert delivery set", PATCH "/api/v1/alerts/delivery", Change, api::alerts::set_delivery,
        || settings(ParamLocation::Body, DELIVERY_SETTINGS).collect(), "Change the notification delivery settings"),
    op!("alert message resend", POST "/api/v1/alerts/messages/{id}/resend", Change, api::alerts::resend,
        || vec![path("id", "Notification ID")], "Resend a notification that failed or needs review"),
    op!("alert message dismiss", POST "/api/v1/alerts/messages/{id}/dismiss", Change, api::alerts::dismiss,
        || vec![path("id", "Notification ID")], "Dismiss a notification that failed or needs review"),
    op!("alert messages", GET "/api/v1/alerts/messages", Read, api::alerts::list_notifications,
        || vec![query("state", FieldType::Text, "Filter by state: queued, claimed, handing, sent, failed, held or dropped"),
            query("module", FieldType::Number, "Filter by module ID"), query("before", FieldType::Number, "Only notifications older than the one with this ID"),
            query("limit", FieldType::Number, "Maximum number of notifications")],
        "List notifications with their recipients and delivery status, newest first"),
    op!("alert status", GET "/api/v1/modules/{id}/alerts", Read, api::module_alerts::list, || vec![MODULE_ID],
        "List the rules that apply to a module, and whether each has fired"),
    op!("alert mode", PATCH "/api/v1/modules/{id}/alerts/{rule}", Change, api::module_alerts::set_mode,
        || vec![MODULE_ID, path("rule", "Rule name"),
            required_body("mode", FieldType::Choice(AlertMode::NAMES), "On standby, the rule fires but sends no notifications")],
        "Enable or disable a rule for one module, or put it on standby"),
    op!("alert force", POST "/api/v1/modules/{id}/alerts/{rule}/force", Change, api::module_alerts::force,
        || vec![MODULE_ID, path("rule", "Rule name")],
        "Fire a rule for a module once, regardless of its state: all of the rule's channels receive a \
         trigger and then a resolve"),
    op!("alert who", GET "/api/v1/modules/{id}/who", Read, api::alerts::recipients, || vec![MODULE_ID],
        "Show who would be notified of a module's problem, without sending anything"),
    op!("event list", GET "/api/v1/events", Read, api::events::list, || vec![AGENT_FILTER, query("limit", FieldType::Number, "Maximum number of events"),
            query("kind", FieldType::Text, "Filter by type: states, alerts, cluster or agents"),
            query("severity", FieldType::Text, "Filter by severity: critical, warning, minor, normal or notice"),
            query("search", FieldType::Text, "Only events that contain this text"),
            query("before", FieldType::Number, "Only events older than the one with this ID"),
            query("format", FieldType::Text, "Output format: json (default) or csv")],
        "List the newest events"),
    op!("event mark", POST "/api/v1/events/{id}", Change, api::events::mark,
        || vec![path("id", "Event ID, or several IDs separated by commas"), body("state", FieldType::Text, "New status: validated, in_process or new; empty = unchanged"),
            body("note", FieldType::Text, "Note for other users")],
        "Set an event's status or add a note to it"),
    op!("settings show", GET "/api/v1/settings", Read, api::settings::show, NO_PARAMS, "Show the general settings, which apply to all agents and nodes"),
    op!("settings set", PATCH "/api/v1/settings", Change, api::settings::set, || settings(ParamLocation::Body, GENERAL_SETTINGS).collect(),
        "Change the general settings, which apply to all agents and nodes"),
    op!("config export", GET "/api/v1/config", Read, api::config::export,
        || vec![query("agent", FieldType::Text, "Agent name pattern, to export only some agents; * is a wildcard")],
        "Export groups, agents, checks and thresholds as one document"),
    op!("config apply", POST "/api/v1/config", Change, api::config::apply,
        || vec![required_body("groups", FieldType::Text, "List of groups"), required_body("agents", FieldType::Text, "List of agents with their checks and modules"),
            DRY_RUN],
        "Apply a configuration document; anything that it omits is left unchanged"),
    op!("user list", GET "/api/v1/users", Read, api::users::list, NO_PARAMS, "List users"),
    op!("user add", POST "/api/v1/users", Change, api::users::add, api::users::fields, "Add a user"),
    op!("user set", PATCH "/api/v1/users/{name}", Change, api::users::set,
        || vec![path("name", "User name"), required_body("role", api::users::ROLES, "reader = read-only viewer, admin = full access")],
        "Change a user's role"),
    op!("user delete", DELETE "/api/v1/users/{name}", Change, api::users::delete, || vec![path("name", "User name")],
        "Delete a user and end all of their sessions"),
    op!("user reset-password", POST "/api/v1/users/{name}/password", Change, password::api_reset,
        || vec![path("name", "User name"), body("password", FieldType::Secret, "New password. If omitted, one is generated")],
        "Reset a lost password", true, |route| route),
    op!("audit list", GET "/api/v1/audit", Read, api::audit::list,
        || vec![query("user", FieldType::Text, "Filter by user"), query("before", FieldType::Number, "Only entries older than the one with this ID"),
            query("limit", FieldType::Number, "Maximum number of entries")],
        "List audit log entries, newest first"),
    op!("audit show", GET "/api/v1/audit/{id}", Read, api::audit::show, || vec![path("id", "Audit entry ID")],
        "Show an audit log entry with its old and new values"),
    op!("undo", POST "/api/v1/audit/{id}/undo", Change, api::audit::undo, || vec![path("id", "Audit entry ID")],
        "Undo a settings change, unless the settings have been changed again since"),
    op!("ledger check", GET "/api/v1/ledger", Read, api::check_run_history,
        || vec![FROM, TO],
        "Check the run history: count the check runs that were due, recorded, missed and recorded twice"),
    op!("time", GET "/api/v1/time", Read, api::time_input::resolve, || vec![FROM, TO],
        "Show the cluster's time and time zone, and how a time range is interpreted"),
    op!("database show", GET "/api/v1/database", Read, api::storage::show, NO_PARAMS,
        "Show the database's version and size, and the time until the disks are full"),
    op!("database keep show", GET "/api/v1/keep", Read, retention::api_show, NO_PARAMS, "Show the data retention periods, in days"),
    op!("database keep", POST "/api/v1/keep", Change, retention::api_set,
        || vec![body("samples", FieldType::Duration, "Retention of numeric samples; 0 = forever"), body("texts", FieldType::Duration, "Retention of text samples; 0 = forever"),
            body("events", FieldType::Duration, "Retention of events; 0 = forever"),
            body("compact_after", FieldType::Duration, "Age after which numeric samples are downsampled; 0 = never"),
            body("compact_step", FieldType::Duration, "Downsampling interval, in hours; each interval keeps its minimum, maximum and average")],
        "Set the data retention periods, in days"),
    op!("database purge", POST "/api/v1/database/purge", Change, purge::api_purge,
        || vec![body("agent", FieldType::Text, "Select by agent: its name, or an ID such as id:12"), body("group", FieldType::Text, "Select the agents in this group"),
            body("type", FieldType::Text, "Select modules of this type, such as remote_icmp"),
            required_body("older_than", FieldType::Duration, "Minimum age of the data to delete, in days or as a duration such as 2 weeks"), body("dry_run", FieldType::Boolean, "Count the data that would be deleted without deleting it")],
        "Delete old samples and events of the selected modules, in small batches"),
    op!("history status", GET "/api/v1/history", Read, api::history::status, NO_PARAMS,
        "Show whether the history database is reachable, and the progress of archiving samples and \
         events"),
    op!("history set", PATCH "/api/v1/history", Change, api::history::set,
        || settings(ParamLocation::Body, HISTORY_SETTINGS).chain(settings(ParamLocation::Body, HISTORY_RETENTION_SETTINGS)).chain([
            query("same_host", FieldType::Boolean, "Allow the history database to run on the same host as the main database"),
            query("anew", FieldType::Boolean, "Start fresh: samples in the previous history database are no longer shown"),
            query("take_over", FieldType::Boolean, "Take over another cluster's history database; that cluster stops writing to it")]).collect(),
        "Archive old samples and events to a history database, or change the archiving settings"),
    op!("history test", POST "/api/v1/history/test", Change, api::history::test,
        || settings(ParamLocation::Body, HISTORY_SETTINGS).collect(),
        "Test whether a history database is usable and list any missing privileges, without changing \
         anything"),
    op!("history off", DELETE "/api/v1/history", Change, api::history::off,
        || vec![query("forget", FieldType::Boolean, "Also remove its URL from the settings; archived samples are no longer shown")],
        "Stop archiving; samples that are already archived remain visible"),
    op!("history release-hold", DELETE "/api/v1/history/hold", Change, api::history::release_hold, NO_PARAMS,
        "Let retention delete data that was waiting to be archived when archiving stopped"),
    op!("backup paused", GET "/api/v1/restore", Read, api::restore::status, NO_PARAMS,
        "Show what is still paused since the database was restored from a backup"),
    op!("backup resume", POST "/api/v1/restore/resume", Change, api::restore::resume,
        || vec![body("notifications", FieldType::Choice(&["keep", "resend", "dismiss"]), "What to do with the notifications that were queued in the backup")],
        "Resume the heartbeat after a restore, and decide on the notifications that were queued in the backup"),
    op!("job list", GET "/api/v1/jobs", Read, api::jobs::list, NO_PARAMS,
        "List the cluster-wide jobs with their last and next runs"),
    op!("job run", POST "/api/v1/jobs/{name}/run", Change, api::jobs::run, || vec![path("name", "Job name")],
        "Run a job now, on its assigned node"),
    op!("maintenance run", POST "/api/v1/maintenance", Change, api::jobs::run_housekeeping,
        || vec![body("force", FieldType::Boolean, "If housekeeping is already running, run it again afterwards"),
            body("no_compaction", FieldType::Boolean, "Skip downsampling")],
        "Run the hourly housekeeping now; the job list shows the result"),
    op!("cluster status", GET "/api/v1/cluster", Read, cluster_admin::status, NO_PARAMS, "Show nodes, leases, shards and failovers"),
    op!("cluster health", GET "/api/v1/health", Read, api::health::show, NO_PARAMS,
        "Show whether this node can confirm that monitoring works, and if not, why"),
    op!("cluster servers", GET "/api/v1/servers", Read, api::health::servers, NO_PARAMS,
        "List the data server and network server of each node, with status, queue and lag"),
    op!("cluster accepted", GET "/api/v1/cluster/accept", Read, join::api_progress, NO_PARAMS,
        "List the machines that are waiting to join, and the progress of the latest join"),
    op!("cluster accept", POST "/api/v1/cluster/accept", Change, join::api_start,
        || vec![required_body("address", FieldType::Text, "IP address of the machine"), required_body("words", FieldType::Secret, "The six-word join code on the machine's screen")],
        "Add a waiting appliance to the cluster"),
    op!("cluster order", POST "/api/v1/cluster/{order}", Change, cluster_admin::api_perform,
        || vec![path("order", "Action: add-node, drain, undrain, switchover, replace, remove, add-address, remove-address or \
         roles"),
            body("node", FieldType::Text, "Node name, or the virtual IP for add-address and remove-address"),
            body("roles", FieldType::Text, "For the roles action: any of data-server, network-server and console, or all, or none. \
             Add no-database for a node without a database replica")],
        "Perform an administrative action on the cluster"),
    op!("update plan", GET "/api/v1/update", Read, update::api_plan, NO_PARAMS, "Show what an update would do"),
    op!("update image", PUT "/api/v1/update/image", Change, update::api_upload, NO_PARAMS, "Upload an update image", false,
        |route| route.layer(DefaultBodyLimit::disable())),
    op!("update fetch", POST "/api/v1/update/fetch", Change, update::api_download,
        || vec![body("url", FieldType::Text, "URL of the image")], "Download an update image to this node"),
    op!("update order", POST "/api/v1/update/{order}", Change, update::api_action, || vec![path("order", "Action: start or stop")],
        "Start or stop an update"),
    op!("certificate show", GET "/api/v1/certificate", Read, certificate::api_show, NO_PARAMS, "Show this node's certificate"),
    op!("certificate set", POST "/api/v1/certificate", Change, certificate::api_set,
        || vec![body("pem", FieldType::Secret, "Certificate chain and private key, in PEM format"), body("kept", FieldType::Text, "Instead of pem: the node whose stored certificate to use")],
        "Install a custom certificate on this node"),
    op!("certificate kept", GET "/api/v1/certificates", Read, certificate::api_list, NO_PARAMS,
        "List the other custom certificates that are stored in the database and its backups"),
    op!("certificate remove", DELETE "/api/v1/certificate", Change, certificate::api_reset, NO_PARAMS,
        "Revert to the node's self-signed certificate"),
    op!("emergency-login show", GET "/api/v1/emergency-login", Read, emergency::api_show, NO_PARAMS,
        "Show whether an emergency login code exists for this machine's screen"),
    op!("emergency-login make", POST "/api/v1/emergency-login", Change, emergency::api_create, NO_PARAMS, "Create a single-use emergency login code"),
    op!("emergency-login remove", DELETE "/api/v1/emergency-login", Change, emergency::api_revoke, NO_PARAMS,
        "Revoke the emergency login code"),
    op!("password", POST "/api/v1/password", ChangeOwn, password::api_change,
        || vec![required_body("current", FieldType::Secret, "Current password"), required_body("new", FieldType::Secret, "New password")],
        "Change your own password"),
    op!("openapi", GET "/api/v1/openapi.json", Read, api::openapi, NO_PARAMS, "Show this OpenAPI document"),
];

/// Builds the API routes. If `local` is set, includes the operations that are restricted to the local socket.
pub(crate) fn routes(app: &Arc<App>, local: bool) -> Router<Arc<App>> {
    let available = OPERATIONS.iter().filter(|operation| local || !operation.local);
    let add = |router: Router<Arc<App>>, operation: &'static Operation| {
        router.route(
            operation.path,
            require_permission(app, operation.name, operation.permission, (operation.handler)()),
        )
    };
    available.fold(Router::new(), add).layer(DefaultBodyLimit::max(api::MAX_BODY_BYTES))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashSet;

    #[test]
    fn operations_are_unique_and_declare_their_path_parameters() {
        let mut seen = HashSet::new();
        for operation in OPERATIONS {
            assert!(
                seen.insert(operation.name) && seen.insert(operation.help),
                "{} has a duplicate name or summary",
                operation.name
            );
            let in_path: Vec<&str> = operation
                .path
                .split('/')
                .filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'))
                .collect();
            let declared: Vec<&str> = operation
                .fields()
                .iter()
                .filter(|field| field.location == ParamLocation::Path)
                .map(|field| field.name)
                .collect();
            assert_eq!(in_path, declared, "{}", operation.name);
            assert_eq!(
                operation.method == "GET",
                operation.permission == Permission::Read,
                "{}",
                operation.name
            );
        }
    }
}
