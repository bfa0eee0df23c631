//! The lasting record of each problem: its start, end and cause, and what users did about it.
//!
//! Data servers open and close records in the transaction that stores the status change. Whether a problem is open
//! *now* is decided by the module's state alone, so a missing record never hides one.

mod context;
mod key;
mod read;
mod updates;
mod write;

pub use key::RecordKey;
pub use read::{MAX_COUNTED, ProblemRecord, RecordFilter, display_name};
pub(crate) use updates::log_for_modules;
pub use updates::{AddProblemNote, ProblemUpdate, UpdateKind};
pub use write::{Failure, ProblemChange, ProblemChanges};

use crate::DbRole::{Console, Data, Worker};
use crate::db::clock::Rewind;
use crate::db::entity::Entity;
use crate::db::scoped::{Result, scoped_reads};
use crate::db::statements::{by_role, statements};
use crate::{Acknowledgement, ScopedStore};
use elpis_monitor::{AgentId, ModuleId};

/// The number of days after its end at which a record is deleted.
pub const RETENTION_DAYS: u32 = 400;

statements! {
    EXPIRED = "DELETE FROM tproblem_record WHERE ended>0 AND ended<? ORDER BY ended LIMIT ?";
    ORPHANED_RECORDS = "DELETE d FROM (SELECT o.id_agent, o.id_agent_module, o.began FROM (SELECT DISTINCT id_agent, \
        id_agent_module FROM tproblem_record) v LEFT JOIN tagent a ON a.id_agent=v.id_agent \
        LEFT JOIN tagent_module m ON m.id_agent_module=v.id_agent_module \
        STRAIGHT_JOIN tproblem_record o ON o.id_agent=v.id_agent AND o.id_agent_module=v.id_agent_module \
        WHERE a.id_agent IS NULL OR (v.id_agent_module>0 AND m.id_agent_module IS NULL) LIMIT ?) gone \
        STRAIGHT_JOIN tproblem_record d ON d.id_agent=gone.id_agent AND d.id_agent_module=gone.id_agent_module \
        AND d.began=gone.began";
    ORPHANED_UPDATES = "DELETE d FROM (SELECT u.id FROM tproblem_update u LEFT JOIN tproblem_record r ON r.id_agent=u.id_agent \
        AND r.id_agent_module=u.id_agent_module AND r.began=u.began WHERE r.began IS NULL LIMIT ?) gone \
        STRAIGHT_JOIN tproblem_update d ON d.id=gone.id";
    /// Closes the records of problems that a data server of an earlier version saw end.
    CLOSE_ABANDONED = "UPDATE (SELECT o.id_agent, o.id_agent_module, o.began, GREATEST(o.began, MAX(s.last_status_change)) AS t \
        FROM tproblem_record o STRAIGHT_JOIN tmodule_state s ON s.id_agent=o.id_agent \
        AND o.id_agent_module IN (0, s.id_agent_module) WHERE o.ended=0 AND NOT EXISTS (SELECT 1 FROM talert_template_modules w \
        WHERE w.id_agent_module=o.id_agent_module AND (w.internal_counter>0 OR w.times_fired>0)) \
        GROUP BY o.id_agent, o.id_agent_module, o.began \
        HAVING MAX(s.status=3 OR (o.id_agent_module>0 AND s.status IN (1, 2)))=0 LIMIT ?) v \
        STRAIGHT_JOIN tproblem_record r ON r.id_agent=v.id_agent AND r.id_agent_module=v.id_agent_module AND r.began=v.began \
        SET r.ended=v.t, r.closed_at=GREATEST(v.t, r.opened_at) WHERE r.ended=0";
}

pub(crate) const ENTITY: Entity = Entity {
    grants: &[
        ("tproblem_record", &[(Data, "SIUD"), (Worker, "SUD"), (Console, "SU")]),
        ("tproblem_update", &[(Worker, "SD"), (Console, "SI")]),
    ],
    statements: by_role! {
        Data: write::STATEMENTS, write::SAVE;
        Worker: STATEMENTS;
        Console: read::STATEMENTS, updates::STATEMENTS, context::STATEMENTS;
    },
    expiry: &[("tproblem_record", EXPIRED, RETENTION_DAYS)],
    orphans: &[
        ("tproblem_record", CLOSE_ABANDONED),
        ("tproblem_record", ORPHANED_RECORDS),
        ("tproblem_update", ORPHANED_UPDATES),
    ],
    rewinds: &[Rewind::Records(Worker, "DELETE FROM tproblem_record WHERE ended>?+86400 AND began>?+86400")],
    ..Entity::EMPTY
};

impl ScopedStore {
    scoped_reads! {
        Store, |store| store;
        acknowledgement(module: ModuleId, now: i64) -> Result<Option<Acknowledgement>>;
        count_resolved_problems(filter: &RecordFilter) -> Result<u64>;
        problem_record(key: RecordKey) -> Result<Option<ProblemRecord>>;
        problem_updates(key: RecordKey) -> Result<Vec<ProblemUpdate>>;
        resolved_problems(filter: &RecordFilter) -> Result<Vec<ProblemRecord>>;
        texts_at(agent: AgentId, modules: &[ModuleId], at: i64) -> Result<Vec<(ModuleId, i64, String)>>;
    }
}
