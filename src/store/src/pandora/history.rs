//! Imported samples, states and events. Each write also records what it has imported, so that none is repeated.
//!
//! Nothing here is queued for export targets or evaluated by alert rules.

mod events;
mod marks;
mod samples;
mod states;

pub use events::{ImportedEvent, KnownEvents};
pub use marks::{ImportMark, ImportTarget};
pub use samples::ImportedSeries;

use crate::DbRole::{Console, Data, Worker};
use crate::db::entity::Entity;
use crate::db::scoped::reads;
use crate::db::statements::by_role;
use crate::{ScopedStore, StoreError};
use elpis_monitor::ModuleId;

pub(crate) const ENTITY: Entity = Entity {
    grants: &[
        ("tagent_data_string", &[(Console, "I")]),
        ("timport_event", &[(Console, "SIU")]),
        ("timport_module", &[(Worker, "SD"), (Console, "SIU")]),
        // Imported states raise no alerts while imported rules wait.
        ("timport_object", &[(Data, "S")]),
        ("tsample_block", &[(Console, "IUD")]),
        ("tsample_lock", &[(Console, "SIU")]),
        ("tstatus_change", &[(Console, "ID")]),
    ],
    statements: by_role! {
        Worker: marks::ORPHANED;
        Console: events::STATEMENTS, events::INSERT, events::INSERT_DETAILS, events::SAVE_KNOWN, marks::STATEMENTS,
            marks::SAVE, samples::STATEMENTS, samples::INSERT_TEXTS, states::STATEMENTS,
            crate::db::samples::statements::backfilling();
    },
    orphans: &[("timport_module", marks::ORPHANED)],
    ..Entity::EMPTY
};

impl ScopedStore {
    reads! { Store, |store| store;
        retained_since(now: i64) -> Result<[i64; 3], StoreError>;
        has_sample_blocks() -> Result<bool, StoreError>;
        import_targets(ids: &[ModuleId]) -> Result<Vec<ImportTarget>, StoreError>;
        known_events(source_ids: &[i64]) -> Result<KnownEvents, StoreError>;
    }
}
