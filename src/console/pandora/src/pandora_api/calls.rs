//! The supported calls, each with the operation whose permission and audit name it has.

mod agents;
mod checks;
mod context;
mod downtimes;
mod event_list;
mod events;
mod groups;
mod modules;
mod samples;
mod time;
mod tree;

pub(super) use context::Context;

use super::reply::Reply;
use elpis_access::Permission;
use elpis_console_core::app::App;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::http::operation::Operation;
use elpis_monitor::SettingValues;
use futures_util::future::BoxFuture;

/// The release of Pandora FMS whose behaviour the calls have.
pub(super) const VERSION: &str = "v7.0NG.776";
pub(super) const BUILD: &str = "PC240328";
pub(super) const UNKNOWN_CALL: &str = "This operation does not exist.";

type CallResult = Result<Reply, ApiError>;
type Handler = for<'a> fn(&'a Context) -> BoxFuture<'a, CallResult>;

/// The operations that only this API has.
static OWN_OPERATIONS: [Operation; 2] = [
    Operation::without_api("pandora-api test", Permission::SignedIn),
    Operation::without_api("event add", Permission::Acknowledge),
];

/// `op`, `op2`, the operation's name and the handler.
#[rustfmt::skip]
static CALLS: &[(&str, &str, &str, Handler)] = &[
    ("get", "test", "pandora-api test", |_| Box::pin(async { Ok(Reply::Plain(format!("OK,{VERSION},{BUILD}"))) })),
    ("get", "all_agents", "agent list", |cx| Box::pin(agents::list(cx))),
    ("get", "groups", "group list", |cx| Box::pin(groups::list(cx))),
    ("get", "module_groups", "module list", |cx| Box::pin(groups::module_groups(cx))),
    ("get", "tags", "module list", |cx| Box::pin(groups::tags(cx))),
    ("get", "agent_modules", "module list", |cx| Box::pin(modules::of_agent(cx))),
    ("get", "module_id", "module show", |cx| Box::pin(modules::id(cx))),
    ("get", "module_last_value", "module show", |cx| Box::pin(modules::value_by_id(cx))),
    ("get", "agent_module_name_last_value", "module show", |cx| Box::pin(modules::value_by_name(cx))),
    ("get", "agent_module_name_last_value_alias", "module show", |cx| Box::pin(modules::value_by_alias(cx))),
    ("get", "module_value_all_agents", "module list", |cx| Box::pin(modules::values(cx))),
    ("get", "module_data", "module history", |cx| Box::pin(samples::list(cx))),
    ("get", "tree_agents", "module list", |cx| Box::pin(tree::list(cx))),
    ("get", "events", "event list", |cx| Box::pin(event_list::list(cx))),
    ("set", "create_event", "event add", |cx| Box::pin(events::add(cx))),
    ("set", "validate_event_by_id", "event mark", |cx| Box::pin(events::validate(cx))),
    ("set", "add_event_comment", "event mark", |cx| Box::pin(events::comment(cx))),
    ("set", "new_agent", "agent add", |cx| Box::pin(agents::add(cx))),
    ("set", "delete_agent", "agent delete", |cx| Box::pin(agents::delete(cx))),
    ("set", "enable_disable_agent", "agent set", |cx| Box::pin(agents::set_enabled(cx))),
    ("set", "enable_module", "module set", |cx| Box::pin(modules::set_enabled(cx, true))),
    ("set", "disable_module", "module set", |cx| Box::pin(modules::set_enabled(cx, false))),
    ("set", "create_group", "group add", |cx| Box::pin(groups::add(cx))),
    ("set", "create_network_module", "check add", |cx| Box::pin(checks::add(cx))),
    ("set", "module_data", "sample send", |cx| Box::pin(samples::send(cx))),
    ("set", "planned_downtimes_created", "downtime add", |cx| Box::pin(downtimes::add_schedule(cx))),
    ("set", "planned_downtimes_additem", "downtime add", |cx| Box::pin(downtimes::add_members(cx))),
];

pub(super) fn find(app: &App, op: &str, op2: &str) -> Option<(&'static Operation, Handler)> {
    let (_, _, name, handler) = CALLS.iter().find(|call| call.0 == op && call.1.eq_ignore_ascii_case(op2))?;
    Some((operation(app, name)?, *handler))
}

fn operation(app: &App, name: &str) -> Option<&'static Operation> {
    let operations = app.features.iter().flat_map(|feature| feature.operations.iter().copied());
    OWN_OPERATIONS.iter().chain(operations).find(|operation| operation.name == name)
}

/// Returns the settings that have a value.
fn settings(values: &[(&str, &str)]) -> SettingValues {
    values
        .iter()
        .filter(|(_, value)| !value.is_empty())
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
        .collect()
}
