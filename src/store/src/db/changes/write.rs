//! Records what changed, for the services and for the run history.

use crate::db::bulk::{Binder, Bulk};
use crate::db::statements::statements;
use elpis_monitor::{Agent, ModuleId};
use sqlx::mysql::MySqlConnection;

statements! {
    /// Records the checks whose slots an agent update moves; push checks (type 80) have none. Must run before the agent rows are updated.
    RESCHEDULE = "INSERT INTO trun_schedule (id_agent_module, utimestamp, interval_s) \
        SELECT m.id_agent_module, ?, IF(COALESCE(v.di, a.disabled)=1 OR m.disabled=1, 0, IF(m.module_interval>0, \
        m.module_interval, IF(COALESCE(v.iv, a.`interval`)>0, COALESCE(v.iv, a.`interval`), 300))) \
        FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$.i', iv INT UNSIGNED PATH '$.n', \
        di TINYINT UNSIGNED PATH '$.d')) v STRAIGHT_JOIN tagent a ON a.id_agent=v.id \
        JOIN tagent_module m ON m.id_agent=a.id_agent AND m.id_module=2 AND m.delete_pending=0 AND m.cron_interval='' \
        AND m.id_type_module<>80 WHERE COALESCE(v.iv, a.`interval`)<>a.`interval` OR COALESCE(v.di, a.disabled)<>a.disabled";
}

pub(crate) const CHANGES: Bulk = Bulk {
    head: "INSERT INTO tchange (shard, kind, id, utimestamp) VALUES ",
    row: "(?,1,?,UNIX_TIMESTAMP())",
    tail: "",
    idempotent: false,
};

/// Records a change for each agent, so that the servers reload the agent and its modules.
pub(crate) async fn record_change<'a>(
    c: &mut MySqlConnection,
    agents: impl Iterator<Item = &'a Agent>,
) -> Result<(), sqlx::Error> {
    let rows: Vec<(u16, u32)> = agents.map(|agent| (agent.shard().number(), agent.id.0)).collect();
    let bind = |q: &mut Binder, (shard, id): &(u16, u32)| {
        q.add(*shard);
        q.add(*id);
    };
    CHANGES.run(c, &rows, |_| 16, bind).await
}

pub(crate) const SCHEDULE: Bulk = Bulk {
    head: "INSERT INTO trun_schedule (id_agent_module, utimestamp, interval_s) VALUES ",
    row: "(?,?,?)",
    tail: "",
    idempotent: false,
};

/// Records from when each check runs, and its interval in seconds (0 = not scheduled).
pub(crate) async fn schedule(
    c: &mut MySqlConnection,
    rows: &[(ModuleId, i64, u32)],
) -> Result<(), sqlx::Error> {
    SCHEDULE
        .run(
            c,
            rows,
            |_| 24,
            |q, (module, from, interval)| {
                q.add(module.0);
                q.add(*from);
                q.add(*interval);
            },
        )
        .await
}
