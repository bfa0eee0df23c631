//! The table of all API operations. The routes, the OpenAPI document, the required permissions and the CLI
//! options are generated from it.

mod openapi;

pub(crate) use openapi::document;

use crate::access::guarded;
use crate::access::password;
use crate::app::App;
use crate::{api, certificate, cluster_admin, emergency, join, purge, retention, update};
use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::routing::{MethodRouter, delete, get, patch, post, put};
use elpis_monitor::Right::{self, Change, Own, Read};
use elpis_monitor::setting::{AGENT, MODULE, Setting, Typed};
use elpis_store::{AlertMode, COMPOUND, DELIVERY, GENERAL, GROUP, HISTORY, HISTORY_KEEP, RULE, WAY};
use std::sync::Arc;

/// The location of a parameter in a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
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
    pub place: Place,
    /// The type of the value.
    pub typed: Typed,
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
    pub needs: Right,
    /// Whether the operation is available only on the local socket.
    pub local: bool,
    takes: fn() -> Vec<Field>,
    answers: fn() -> MethodRouter<Arc<App>>,
}

impl Operation {
    /// Returns the operation's parameters.
    pub fn takes(&self) -> Vec<Field> {
        (self.takes)()
    }

    /// Returns the operation with the given name.
    pub fn named(name: &str) -> Option<&'static Operation> {
        OPERATIONS.iter().find(|one| one.name == name)
    }
}

const fn arg(place: Place, name: &'static str, typed: Typed, required: bool, help: &'static str) -> Field {
    Field { name, help, place, typed, required }
}
const fn path(name: &'static str, help: &'static str) -> Field {
    arg(Place::Path, name, Typed::Text, true, help)
}
const fn query(name: &'static str, typed: Typed, help: &'static str) -> Field {
    arg(Place::Query, name, typed, false, help)
}
const fn body(name: &'static str, typed: Typed, help: &'static str) -> Field {
    arg(Place::Body, name, typed, false, help)
}
const fn must(name: &'static str, typed: Typed, help: &'static str) -> Field {
    arg(Place::Body, name, typed, true, help)
}

fn settings<T>(place: Place, list: &'static [Setting<T>]) -> impl Iterator<Item = Field> {
    list.iter().map(move |one| arg(place, one.name, one.typed, false, one.help))
}

const NAME_OF_AGENT: Field = path("agent", "Agent name, alias, or ID such as id:12");
const ID_OF_MODULE: Field = path("id", "Module ID");
const OF_AGENT: Field = query("agent", Typed::Text, "Filter by agent: its name, or an ID such as id:12");
const FROM: Field =
    query("from", Typed::Time, "Start time, as Unix seconds or a time such as 2026-12-26 22:00 or 2h ago");
const TO: Field = query("to", Typed::Time, "End time, in the same format as the start time");
const DRY_RUN: Field = body("dry_run", Typed::Flag, "Show what would change without changing anything");
const NONE: fn() -> Vec<Field> = Vec::new;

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
            needs: $needs,
            local: $local,
            takes: $takes,
            answers: || {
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
    op!("agent list", GET "/api/v1/agents", Read, api::agents::list, NONE, "List all agents"),
    op!("agent show", GET "/api/v1/agents/{agent}", Read, api::agents::show, || vec![NAME_OF_AGENT],
        "Show an agent, its settings, and any parts of its reports that could not be interpreted"),
    op!("agent add", POST "/api/v1/agents", Change, api::agents::add,
        || std::iter::once(must("name", Typed::Text, "Agent name")).chain(settings(Place::Settings, AGENT)).collect(),
        "Add an agent that has not reported yet"),
    op!("agent set", PATCH "/api/v1/agents/{agent}", Change, api::agents::set,
        || std::iter::once(NAME_OF_AGENT).chain(settings(Place::Body, AGENT)).collect(),
        "Change an agent's settings"),
    op!("agent set many", POST "/api/v1/agents/set", Change, api::agents::set_many,
        || [must("name", Typed::Text, "Agent name pattern; * is a wildcard"), DRY_RUN].into_iter()
            .chain(settings(Place::Settings, AGENT)).collect(),
        "Change the settings of several agents at once"),
    op!("agent copy-checks", POST "/api/v1/agents/{agent}/copy-checks", Change, api::agents::copy_checks,
        || vec![NAME_OF_AGENT, must("from", Typed::Text, "Agent to copy the checks from")],
        "Copy another agent's checks to an agent"),
    op!("agent delete", DELETE "/api/v1/agents/{agent}", Change, api::agents::delete,
        || vec![path("agent", "Agent name, or an ID such as id:12")], "Delete an agent and its modules"),
    op!("module list", GET "/api/v1/modules", Read, api::modules::list, || vec![OF_AGENT], "List modules and their states"),
    op!("module show", GET "/api/v1/modules/{id}", Read, api::modules::show, || vec![ID_OF_MODULE],
        "Show a module and its settings"),
    op!("module history", GET "/api/v1/modules/{id}/history", Read, api::modules::history,
        || vec![ID_OF_MODULE, FROM, TO,
            query("limit", Typed::Number, "Maximum number of samples")],
        "List a module's stored samples, newest first"),
    op!("module data", GET "/api/v1/modules/{id}/data", Read, api::series::show,
        || vec![ID_OF_MODULE, query("from", Typed::Time, "Start time, as Unix seconds or a time such as 2h ago. Defaults to one day before the end"),
            query("to", Typed::Time, "End time, in the same format as the start time. Defaults to now"),
            query("points", Typed::Number, "Maximum number of points, from 1 to 5000"),
            query("format", Typed::Text, "Output format: json (default) or csv")],
        "Show a module's history as a time series, with the minimum, average and maximum of each \
         interval"),
    op!("module try", GET "/api/v1/modules/{id}/try", Read, api::modules::try_limits,
        || vec![ID_OF_MODULE, query("warning", Typed::Range, "Warning threshold to preview"), query("critical", Typed::Range, "Critical threshold to preview")],
        "Preview thresholds: show how often a module would have been warning or critical in the last \
         day"),
    op!("module set", PATCH "/api/v1/modules/{id}", Change, api::modules::set,
        || std::iter::once(ID_OF_MODULE).chain(settings(Place::Body, MODULE)).collect(),
        "Change the settings and thresholds of a module or check"),
    op!("module set many", POST "/api/v1/modules/set", Change, api::modules::set_many,
        || [body("name", Typed::Text, "Module name pattern; * is a wildcard"),
            body("agent", Typed::Text, "Agent name pattern; * is a wildcard"),
            body("checks", Typed::Flag, "Select only network checks"),
            body("ids", Typed::Text, "Module IDs, instead of name patterns"), DRY_RUN]
            .into_iter().chain(settings(Place::Settings, MODULE)).collect(),
        "Change the settings of several modules at once"),
    op!("module run", POST "/api/v1/modules/{id}/run", Change, api::modules::run, || vec![ID_OF_MODULE], "Run a network check now"),
    op!("module delete", DELETE "/api/v1/modules/{id}", Change, api::modules::delete, || vec![ID_OF_MODULE], "Delete a module"),
    op!("check list", GET "/api/v1/checks", Read, api::checks::list, NONE, "List network checks with their targets and intervals"),
    op!("check add", POST "/api/v1/checks", Change, api::checks::add, api::checks::fields, "Add a network check"),
    op!("check add many", POST "/api/v1/checks/bulk", Change, api::checks::add_many,
        || vec![must("checks", Typed::Text, "List of checks, each with the same fields as a single check")], "Add several network checks at once"),
    op!("group list", GET "/api/v1/groups", Read, api::groups::list, NONE, "List agent groups"),
    op!("group add", POST "/api/v1/groups", Change, api::groups::add,
        || settings(Place::Body, GROUP).map(|field| Field { required: field.name == "name", ..field }).collect(), "Add a group"),
    op!("group set", PATCH "/api/v1/groups/{group}", Change, api::groups::set,
        || std::iter::once(path("group", "Group name")).chain(settings(Place::Body, GROUP)).collect(),
        "Rename a group or change its settings"),
    op!("group delete", DELETE "/api/v1/groups/{group}", Change, api::groups::delete, || vec![path("group", "Group name")],
        "Delete an empty group"),
    op!("problem list", GET "/api/v1/problems", Read, api::problems::list,
        || vec![query("limit", Typed::Number, "Maximum number of problems, up to 10,000. The X-Total-Count header holds the total"),
            query("offset", Typed::Number, "Number of problems to skip")],
        "List current problems, most severe and newest first, with their acknowledgements and \
         notifications"),
    op!("problem ack", POST "/api/v1/problems/{id}/ack", Change, api::problems::acknowledge,
        || vec![path("id", "Problem ID"), body("note", Typed::Text, "Note for other users"),
            body("until", Typed::Time, "End of the snooze, as Unix seconds or a time such as tomorrow 08:00; 0 = until it is resolved or gets worse"),
            body("for", Typed::Duration, "Duration of the snooze, such as 2 h, instead of an end time")],
        "Acknowledge a problem, which stops its notifications"),
    op!("problem release", DELETE "/api/v1/problems/{id}/ack", Change, api::problems::hand_back,
        || vec![path("id", "Problem ID")], "Unacknowledge a problem"),
    op!("downtime list", GET "/api/v1/downtimes", Read, api::downtimes::list, NONE, "List scheduled downtimes"),
    op!("downtime add", POST "/api/v1/downtimes", Change, api::downtimes::add,
        || vec![body("agent", Typed::Text, "Agent name pattern; * is a wildcard"),
            body("module", Typed::Text, "Module name pattern, to limit the downtime to some of the agents' modules"),
            body("group", Typed::Text, "Agent group, including its subgroups"),
            must("for", Typed::Duration, "Duration, such as 30 min, 1h30m or 1 d"),
            body("from", Typed::Time, "Start time, as Unix seconds or a time such as +2h or 2026-12-26 22:00; 0 = now"),
            body("every", Typed::Text, "Repeat: daily 02:00, mon-fri 22:00, 1 02:00 (the first of each month), last 23:00 or a cron pattern"),
            body("reason", Typed::Text, "Reason for the downtime, shown to other users")],
        "Schedule a downtime, which suppresses alerts, starting now or later"),
    op!("downtime end", DELETE "/api/v1/downtimes/{id}", Change, api::downtimes::end, || vec![path("id", "Downtime ID")],
        "End an active downtime or cancel a scheduled one"),
    op!("alert setup", POST "/api/v1/alerts/setup", Change, api::alerts::setup,
        || [body("mail", Typed::Text, "Email addresses to notify of problems"),
            body("webhook", Typed::Text, "Webhook URL to notify: Slack, Teams, ntfy or a custom endpoint")]
            .into_iter().chain(settings(Place::Body, DELIVERY)).collect(),
        "Set up alerting: create a notification channel and rules for modules that are critical or \
         send no data"),
    op!("alert test", POST "/api/v1/alerts/test", Change, api::alerts::test, || vec![body("way", Typed::Text, "Channel name; empty = all channels")],
        "Send a test notification"),
    op!("alert ways", GET "/api/v1/alerts/ways", Read, api::alerts::ways, NONE, "List notification channels"),
    op!("alert commands", GET "/api/v1/alerts/commands", Read, api::commands::commands, NONE,
        "List the alert commands on the responding node, with the channels that use them"),
    op!("alert way set", PUT "/api/v1/alerts/ways/{name}", Change, api::alerts::put_way,
        || std::iter::once(path("name", "Channel name")).chain(settings(Place::Body, WAY)).collect(),
        "Add or change a notification channel"),
    op!("alert way delete", DELETE "/api/v1/alerts/ways/{name}", Change, api::alerts::delete_way,
        || vec![path("name", "Channel name")], "Delete a notification channel that no rule uses"),
    op!("alert rules", GET "/api/v1/alerts/rules", Read, api::alerts::rules, NONE, "List alert rules"),
    op!("alert rule set", PUT "/api/v1/alerts/rules/{name}", Change, api::alerts::put_rule,
        || std::iter::once(path("name", "Rule name")).chain(settings(Place::Body, RULE)).collect(),
        "Add or change an alert rule"),
    op!("alert rule delete", DELETE "/api/v1/alerts/rules/{name}", Change, api::alerts::delete_rule,
        || vec![path("name", "Rule name")], "Delete an alert rule"),
    op!("alert compounds", GET "/api/v1/alerts/compounds", Read, api::alerts::compounds, NONE,
        "List compound alerts, which combine other alerts"),
    op!("alert compound set", PUT "/api/v1/alerts/compounds/{name}", Change, api::alerts::put_compound,
        || std::iter::once(path("name", "Name of the compound alert")).chain(settings(Place::Body, COMPOUND)).collect(),
        "Add or change a compound alert"),
    op!("alert compound delete", DELETE "/api/v1/alerts/compounds/{name}", Change, api::alerts::delete_compound,
        || vec![path("name", "Name of the compound alert")], "Delete a compound alert and its module"),
    op!("alert delivery", GET "/api/v1/alerts/delivery", Read, api::alerts::delivery, NONE,
        "Show the notification delivery settings: SMTP server, sender and console URL"),
    op!("alert delivery set", PATCH "/api/v1/alerts/delivery", Change, api::alerts::set_delivery,
        || settings(Place::Body, DELIVERY).collect(), "Change the notification delivery settings"),
    op!("alert message resend", POST "/api/v1/alerts/messages/{id}/resend", Change, api::alerts::resend,
        || vec![path("id", "Notification ID")], "Resend a notification that failed or needs review"),
    op!("alert message dismiss", POST "/api/v1/alerts/messages/{id}/dismiss", Change, api::alerts::dismiss,
        || vec![path("id", "Notification ID")], "Dismiss a notification that failed or needs review"),
    op!("alert messages", GET "/api/v1/alerts/messages", Read, api::alerts::messages,
        || vec![query("state", Typed::Text, "Filter by state: queued, claimed, handing, sent, failed, held or dropped"),
            query("module", Typed::Number, "Filter by module ID"), query("before", Typed::Number, "Only notifications older than the one with this ID"),
            query("limit", Typed::Number, "Maximum number of notifications")],
        "List notifications with their recipients and delivery status, newest first"),
    op!("alert status", GET "/api/v1/modules/{id}/alerts", Read, api::module_alerts::list, || vec![ID_OF_MODULE],
        "List the rules that apply to a module, and whether each has fired"),
    op!("alert mode", PATCH "/api/v1/modules/{id}/alerts/{rule}", Change, api::module_alerts::set_mode,
        || vec![ID_OF_MODULE, path("rule", "Rule name"),
            must("mode", Typed::Choice(AlertMode::NAMES), "On standby, the rule fires but sends no notifications")],
        "Enable or disable a rule for one module, or put it on standby"),
    op!("alert force", POST "/api/v1/modules/{id}/alerts/{rule}/force", Change, api::module_alerts::force,
        || vec![ID_OF_MODULE, path("rule", "Rule name")],
        "Fire a rule for a module once, regardless of its state: all of the rule's channels receive a \
         trigger and then a resolve"),
    op!("alert who", GET "/api/v1/modules/{id}/who", Read, api::alerts::who, || vec![ID_OF_MODULE],
        "Show who would be notified of a module's problem, without sending anything"),
    op!("event list", GET "/api/v1/events", Read, api::events::list, || vec![OF_AGENT, query("limit", Typed::Number, "Maximum number of events"),
            query("kind", Typed::Text, "Filter by type: states, alerts, cluster or agents"),
            query("severity", Typed::Text, "Filter by severity: critical, warning, minor, normal or notice"),
            query("search", Typed::Text, "Only events that contain this text"),
            query("before", Typed::Number, "Only events older than the one with this ID"),
            query("format", Typed::Text, "Output format: json (default) or csv")],
        "List the newest events"),
    op!("event mark", POST "/api/v1/events/{id}", Change, api::events::mark,
        || vec![path("id", "Event ID, or several IDs separated by commas"), body("state", Typed::Text, "New status: validated, in_process or new; empty = unchanged"),
            body("note", Typed::Text, "Note for other users")],
        "Set an event's status or add a note to it"),
    op!("settings show", GET "/api/v1/settings", Read, api::settings::show, NONE, "Show the general settings, which apply to all agents and nodes"),
    op!("settings set", PATCH "/api/v1/settings", Change, api::settings::set, || settings(Place::Body, GENERAL).collect(),
        "Change the general settings, which apply to all agents and nodes"),
    op!("config export", GET "/api/v1/config", Read, api::config::export,
        || vec![query("agent", Typed::Text, "Agent name pattern, to export only some agents; * is a wildcard")],
        "Export groups, agents, checks and thresholds as one document"),
    op!("config apply", POST "/api/v1/config", Change, api::config::apply,
        || vec![must("groups", Typed::Text, "List of groups"), must("agents", Typed::Text, "List of agents with their checks and modules"),
            DRY_RUN],
        "Apply a configuration document; anything that it omits is left unchanged"),
    op!("user list", GET "/api/v1/users", Read, api::users::list, NONE, "List users"),
    op!("user add", POST "/api/v1/users", Change, api::users::add, api::users::fields, "Add a user"),
    op!("user set", PATCH "/api/v1/users/{name}", Change, api::users::set,
        || vec![path("name", "User name"), must("role", api::users::ROLES, "reader = read-only viewer, admin = full access")],
        "Change a user's role"),
    op!("user delete", DELETE "/api/v1/users/{name}", Change, api::users::delete, || vec![path("name", "User name")],
        "Delete a user and end all of their sessions"),
    op!("user reset-password", POST "/api/v1/users/{name}/password", Change, password::reset,
        || vec![path("name", "User name"), body("password", Typed::Secret, "New password. If omitted, one is generated")],
        "Reset a lost password", true, |route| route),
    op!("audit list", GET "/api/v1/audit", Read, api::audit::list,
        || vec![query("user", Typed::Text, "Filter by user"), query("before", Typed::Number, "Only entries older than the one with this ID"),
            query("limit", Typed::Number, "Maximum number of entries")],
        "List audit log entries, newest first"),
    op!("audit show", GET "/api/v1/audit/{id}", Read, api::audit::show, || vec![path("id", "Audit entry ID")],
        "Show an audit log entry with its old and new values"),
    op!("undo", POST "/api/v1/audit/{id}/undo", Change, api::audit::undo, || vec![path("id", "Audit entry ID")],
        "Undo a settings change, unless the settings have been changed again since"),
    op!("ledger check", GET "/api/v1/ledger", Read, api::ledger,
        || vec![FROM, TO],
        "Check the run history: count the check runs that were due, recorded, missed and recorded twice"),
    op!("time", GET "/api/v1/time", Read, api::time_input::resolve, || vec![FROM, TO],
        "Show the cluster's time and time zone, and how a time range is interpreted"),
    op!("database show", GET "/api/v1/database", Read, api::storage::show, NONE,
        "Show the database's version and size, and the time until the disks are full"),
    op!("database keep show", GET "/api/v1/keep", Read, retention::shown, NONE, "Show the data retention periods, in days"),
    op!("database keep", POST "/api/v1/keep", Change, retention::by_api,
        || vec![body("samples", Typed::Duration, "Retention of numeric samples; 0 = forever"), body("texts", Typed::Duration, "Retention of text samples; 0 = forever"),
            body("events", Typed::Duration, "Retention of events; 0 = forever"),
            body("compact_after", Typed::Duration, "Age after which numeric samples are downsampled; 0 = never"),
            body("compact_step", Typed::Duration, "Downsampling interval, in hours; each interval keeps its minimum, maximum and average")],
        "Set the data retention periods, in days"),
    op!("database purge", POST "/api/v1/database/purge", Change, purge::by_api,
        || vec![body("agent", Typed::Text, "Select by agent: its name, or an ID such as id:12"), body("group", Typed::Text, "Select the agents in this group"),
            body("type", Typed::Text, "Select modules of this type, such as remote_icmp"),
            must("older_than", Typed::Duration, "Minimum age of the data to delete, in days or as a duration such as 2 weeks"), body("dry_run", Typed::Flag, "Count the data that would be deleted without deleting it")],
        "Delete old samples and events of the selected modules, in small batches"),
    op!("history status", GET "/api/v1/history", Read, api::history::status, NONE,
        "Show whether the history database is reachable, and the progress of archiving samples and \
         events"),
    op!("history set", PATCH "/api/v1/history", Change, api::history::set,
        || settings(Place::Body, HISTORY).chain(settings(Place::Body, HISTORY_KEEP)).chain([
            query("same_host", Typed::Flag, "Allow the history database to run on the same host as the main database"),
            query("anew", Typed::Flag, "Start fresh: samples in the previous history database are no longer shown"),
            query("take_over", Typed::Flag, "Take over another cluster's history database; that cluster stops writing to it")]).collect(),
        "Archive old samples and events to a history database, or change the archiving settings"),
    op!("history test", POST "/api/v1/history/test", Change, api::history::test,
        || settings(Place::Body, HISTORY).collect(),
        "Test whether a history database is usable and list any missing privileges, without changing \
         anything"),
    op!("history off", DELETE "/api/v1/history", Change, api::history::off,
        || vec![query("forget", Typed::Flag, "Also remove its URL from the settings; archived samples are no longer shown")],
        "Stop archiving; samples that are already archived remain visible"),
    op!("history release-hold", DELETE "/api/v1/history/hold", Change, api::history::release_hold, NONE,
        "Let retention delete data that was waiting to be archived when archiving stopped"),
    op!("backup paused", GET "/api/v1/restore", Read, api::restore::status, NONE,
        "Show what is still paused since the database was restored from a backup"),
    op!("backup resume", POST "/api/v1/restore/resume", Change, api::restore::resume,
        || vec![body("notifications", Typed::Choice(&["keep", "resend", "dismiss"]), "What to do with the notifications that were queued in the backup")],
        "Resume the heartbeat after a restore, and decide on the notifications that were queued in the backup"),
    op!("job list", GET "/api/v1/jobs", Read, api::jobs::list, NONE,
        "List the cluster-wide jobs with their last and next runs"),
    op!("job run", POST "/api/v1/jobs/{name}/run", Change, api::jobs::run, || vec![path("name", "Job name")],
        "Run a job now, on its assigned node"),
    op!("maintenance run", POST "/api/v1/maintenance", Change, api::jobs::maintain,
        || vec![body("force", Typed::Flag, "If housekeeping is already running, run it again afterwards"),
            body("no_compaction", Typed::Flag, "Skip downsampling")],
        "Run the hourly housekeeping now; the job list shows the result"),
    op!("cluster status", GET "/api/v1/cluster", Read, cluster_admin::status, NONE, "Show nodes, leases, shards and failovers"),
    op!("cluster health", GET "/api/v1/health", Read, api::health::show, NONE,
        "Show whether this node can confirm that monitoring works, and if not, why"),
    op!("cluster servers", GET "/api/v1/servers", Read, api::health::servers, NONE,
        "List the data server and network server of each node, with status, queue and lag"),
    op!("cluster accepted", GET "/api/v1/cluster/accept", Read, join::how_far, NONE,
        "List the machines that are waiting to join, and the progress of the latest join"),
    op!("cluster accept", POST "/api/v1/cluster/accept", Change, join::by_api,
        || vec![must("address", Typed::Text, "IP address of the machine"), must("words", Typed::Secret, "The six-word join code on the machine's screen")],
        "Add a waiting appliance to the cluster"),
    op!("cluster order", POST "/api/v1/cluster/{order}", Change, cluster_admin::by_api,
        || vec![path("order", "Action: add-node, drain, undrain, switchover, replace, remove, add-address, remove-address or \
         roles"),
            body("node", Typed::Text, "Node name, or the virtual IP for add-address and remove-address"),
            body("roles", Typed::Text, "For the roles action: any of data-server, network-server and console, or all, or none. \
             Add no-database for a node without a database replica")],
        "Perform an administrative action on the cluster"),
    op!("update plan", GET "/api/v1/update", Read, update::plan_by_api, NONE, "Show what an update would do"),
    op!("update image", PUT "/api/v1/update/image", Change, update::image_by_api, NONE, "Upload an update image", false,
        |route| route.layer(DefaultBodyLimit::disable())),
    op!("update fetch", POST "/api/v1/update/fetch", Change, update::fetch_by_api,
        || vec![body("url", Typed::Text, "URL of the image")], "Download an update image to this node"),
    op!("update order", POST "/api/v1/update/{order}", Change, update::order_by_api, || vec![path("order", "Action: start or stop")],
        "Start or stop an update"),
    op!("certificate show", GET "/api/v1/certificate", Read, certificate::by_api, NONE, "Show this node's certificate"),
    op!("certificate set", POST "/api/v1/certificate", Change, certificate::give_by_api,
        || vec![body("pem", Typed::Secret, "Certificate chain and private key, in PEM format"), body("kept", Typed::Text, "Instead of pem: the node whose stored certificate to use")],
        "Install a custom certificate on this node"),
    op!("certificate kept", GET "/api/v1/certificates", Read, certificate::kept_by_api, NONE,
        "List the other custom certificates that are stored in the database and its backups"),
    op!("certificate remove", DELETE "/api/v1/certificate", Change, certificate::take_back_by_api, NONE,
        "Revert to the node's self-signed certificate"),
    op!("emergency-login show", GET "/api/v1/emergency-login", Read, emergency::by_api, NONE,
        "Show whether an emergency login code exists for this machine's screen"),
    op!("emergency-login make", POST "/api/v1/emergency-login", Change, emergency::make_by_api, NONE, "Create a single-use emergency login code"),
    op!("emergency-login remove", DELETE "/api/v1/emergency-login", Change, emergency::take_back_by_api, NONE,
        "Revoke the emergency login code"),
    op!("password", POST "/api/v1/password", Own, password::own,
        || vec![must("current", Typed::Secret, "Current password"), must("new", Typed::Secret, "New password")],
        "Change your own password"),
    op!("openapi", GET "/api/v1/openapi.json", Read, api::openapi, NONE, "Show this OpenAPI document"),
];

/// Builds the API routes. If `local` is set, includes the operations that are restricted to the local socket.
pub(crate) fn routes(app: &Arc<App>, local: bool) -> Router<Arc<App>> {
    let mine = OPERATIONS.iter().filter(|one| local || !one.local);
    let add = |router: Router<Arc<App>>, one: &'static Operation| {
        router.route(one.path, guarded(app, one.name, one.needs, (one.answers)()))
    };
    mine.fold(Router::new(), add).layer(DefaultBodyLimit::max(api::BODY))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashSet;

    #[test]
    fn each_operation_is_there_once_and_its_path_names_its_arguments() {
        let mut seen = HashSet::new();
        for one in OPERATIONS {
            assert!(
                seen.insert(one.name) && seen.insert(one.help),
                "{} has a duplicate name or summary",
                one.name
            );
            let in_path: Vec<&str> =
                one.path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}')).collect();
            let named: Vec<&str> = one
                .takes()
                .iter()
                .filter(|field| field.place == Place::Path)
                .map(|field| field.name)
                .collect();
            assert_eq!(in_path, named, "{}", one.name);
            assert_eq!(one.method == "GET", one.needs == Right::Read, "{}", one.name);
        }
    }
}
