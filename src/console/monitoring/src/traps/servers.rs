//! The state of each node's trap server and each poller's, from its last statistics and the cluster status.

use elpis_api::traps::TrapServer;
use elpis_console_core::app::App;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::ui::format::format_elapsed;
use elpis_monitor::site::qualify;
use elpis_monitor::trap::{TrapReceiverSettings, engine_id};
use elpis_node_api::cluster_status::NodeStatus;
use elpis_store::traps::TrapNodeRow;

/// Seconds without statistics after which a trap server's state is unknown. It reports every five seconds.
const MAX_SILENCE_S: i64 = 20;

/// Returns a server for each node of the cluster, including the nodes that have never reported, and for each
/// poller that has forwarded traps in the last week.
pub(super) async fn list(caller: &Caller) -> Result<Vec<TrapServer>, ApiError> {
    let (rows, now) = (caller.store()?.trap_nodes().await?, caller.now());
    let status = caller.app().node.get().await.map_err(elpis_console_core::auth::node_error)?;
    let row_of = |name: &str| rows.iter().find(|row| row.node == name);
    let server =
        |node: &NodeStatus| describe(&node.name, row_of(&node.name), evaluate(node, row_of(&node.name), now));
    let mut servers: Vec<TrapServer> = status.nodes.iter().filter(|node| !node.witness).map(server).collect();
    for site in caller.store()?.sites().await? {
        for poller in &site.pollers {
            let Some(row) = row_of(&qualify(&poller.name, &site.site.name)) else { continue };
            let is_up = poller.is_connected(now) && poller.status.trap_error.is_empty();
            let state = if is_up {
                ("up", String::new())
            } else {
                ("unknown", poller.problem(now).unwrap_or_default())
            };
            servers
                .push(TrapServer { lost: poller.status.lost_traps, ..describe(&row.node, Some(row), state) });
        }
    }
    Ok(servers)
}

/// Returns the cluster's SNMPv3 engine ID in Net-SNMP's notation.
pub(super) fn format_engine_id(app: &App) -> String {
    format!("0x{}", hex::encode(engine_id(&app.link.welcome().cluster)))
}

/// Returns the number of accepted communities; `None` = any community is accepted.
pub(super) fn community_count(settings: &TrapReceiverSettings) -> Option<usize> {
    (!settings.accepts_any_community()).then_some(settings.communities.len())
}

/// Returns a server's state, and the reason if it is not `up`.
fn evaluate(node: &NodeStatus, row: Option<&TrapNodeRow>, now: i64) -> (&'static str, String) {
    const ADVICE: &str = "On the node, check the services elpis-trap-server and elpis-worker";
    match row {
        _ if node.state == "down" => {
            ("down", "The node is down. Traps sent to its address are lost".to_owned())
        }
        None => ("unknown", format!("It has never reported. {ADVICE}")),
        Some(row) if now - row.updated_at > MAX_SILENCE_S => {
            ("unknown", format!("It has not reported for {}. {ADVICE}", format_elapsed(now, row.updated_at)))
        }
        Some(row) if !row.statistics.error.is_empty() => ("down", row.statistics.error.clone()),
        Some(_) => ("up", String::new()),
    }
}

fn describe(name: &str, row: Option<&TrapNodeRow>, (state, problem): (&str, String)) -> TrapServer {
    let statistics = row.map(|row| row.statistics.clone()).unwrap_or_default();
    TrapServer {
        node: name.to_owned(),
        state: state.to_owned(),
        problem,
        last_contact: row.map_or(0, |row| row.updated_at),
        started: statistics.started_ms.div_euclid(1000),
        received: statistics.received,
        filtered: statistics.filtered,
        rejected: statistics.rejected,
        malformed: statistics.malformed,
        storm_dropped: statistics.storm_dropped,
        lost: statistics.lost,
        spooled: statistics.spooled,
        rejections: statistics.rejections,
        last_rejection: statistics.last_rejection,
    }
}
