//! Writes module states and the agents' status counters.

use crate::db::bulk::{Bulk, truncate};
use elpis_monitor::{AgentId, ModuleId, ModuleState, StatusCounts};
use sqlx::mysql::MySqlConnection;

pub(crate) const STATES: Bulk = Bulk {
    head: "INSERT INTO tmodule_state (id_agent_module, id_agent, data, status, known_status, last_status, \
        last_known_status, status_changes, utimestamp, sample_utimestamp, last_execution_try, last_try, \
        current_interval, ff_start_utimestamp, ff_normal, ff_warning, ff_critical, last_status_change, \
        last_unknown_update, warning_count, last_error, last_slot) VALUES ",
    row: "(?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?)",
    tail: " ON DUPLICATE KEY UPDATE data=VALUES(data), status=VALUES(status), known_status=VALUES(known_status), \
        last_status=VALUES(last_status), last_known_status=VALUES(last_known_status), \
        status_changes=VALUES(status_changes), utimestamp=VALUES(utimestamp), \
        sample_utimestamp=VALUES(sample_utimestamp), last_execution_try=VALUES(last_execution_try), \
        last_try=VALUES(last_try), current_interval=VALUES(current_interval), \
        ff_start_utimestamp=VALUES(ff_start_utimestamp), ff_normal=VALUES(ff_normal), ff_warning=VALUES(ff_warning), \
        ff_critical=VALUES(ff_critical), last_status_change=VALUES(last_status_change), \
        last_unknown_update=VALUES(last_unknown_update), warning_count=VALUES(warning_count), \
        last_error=VALUES(last_error), last_slot=VALUES(last_slot)",
    idempotent: true,
};

pub(crate) const COUNTS: Bulk = Bulk {
    head: "INSERT INTO tagent_count (id_agent, normal_count, critical_count, warning_count, unknown_count, \
        notinit_count, fired_count) VALUES ",
    row: "(?,?,?,?,?,?,?)",
    tail: " ON DUPLICATE KEY UPDATE normal_count=normal_count+VALUES(normal_count), \
        critical_count=critical_count+VALUES(critical_count), warning_count=warning_count+VALUES(warning_count), \
        unknown_count=unknown_count+VALUES(unknown_count), notinit_count=notinit_count+VALUES(notinit_count), \
        fired_count=fired_count+VALUES(fired_count)",
    idempotent: false,
};

/// Maximum length of a stored text value, in characters.
pub(crate) const MAX_TEXT_CHARS: usize = 1 << 20;

/// A module state with its module and agent.
pub(crate) type StateRow<'a> = (ModuleId, AgentId, &'a ModuleState);

/// Writes state rows, which must be sorted by key.
pub(crate) async fn states(c: &mut MySqlConnection, states: &[StateRow<'_>]) -> Result<(), sqlx::Error> {
    STATES
        .run(
            c,
            states,
            |(_, _, state)| state.data.len() + state.last_error.len() + 150,
            |q, (module, agent, s)| {
                q.add(module.0);
                q.add(agent.0);
                q.add(truncate(&s.data, MAX_TEXT_CHARS));
                for status in [s.status, s.known_status, s.last_status, s.last_known_status] {
                    q.add(status as u8);
                }
                q.add(s.status_changes);
                q.add(s.utimestamp);
                q.add(s.timestamp);
                q.add(s.last_execution_try);
                q.add(s.last_try);
                q.add(s.current_interval);
                q.add(s.ff_start_utimestamp);
                q.add(s.ff_normal);
                q.add(s.ff_warning);
                q.add(s.ff_critical);
                q.add(s.last_status_change);
                q.add(s.last_unknown_update);
                q.add(s.warning_count);
                q.add(truncate(&s.last_error, 500));
                q.add(s.last_slot);
            },
        )
        .await
}

/// Applies counter deltas, which must be sorted by key.
pub(crate) async fn counts(
    c: &mut MySqlConnection,
    counts: &[(AgentId, StatusCounts)],
) -> Result<(), sqlx::Error> {
    let saturate = |n: i64| i32::try_from(n).unwrap_or(if n < 0 { i32::MIN } else { i32::MAX });
    COUNTS
        .run(
            c,
            counts,
            |_| 64,
            |q, (agent, change)| {
                q.add(agent.0);
                for n in [
                    change.normal,
                    change.critical,
                    change.warning,
                    change.unknown,
                    change.not_init,
                    change.fired,
                ] {
                    q.add(saturate(n));
                }
            },
        )
        .await
}
