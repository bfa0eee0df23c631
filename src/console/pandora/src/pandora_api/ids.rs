//! The IDs that scripts see. An imported object keeps its ID, and any other gets its ID in Elpis plus an offset.

use elpis_console_core::http::error::ApiError;
use elpis_pandora::Kind;
use elpis_store::ScopedStore;
use elpis_store::pandora::api::SourceObject;
use std::collections::HashMap;

/// The sums fit in 31 bits, like the IDs that scripts have stored in `INT` columns or printed with awk so far.
const OFFSET: u64 = 1_000_000_000;
/// Events have 64-bit IDs in Pandora FMS, which can pass [`OFFSET`]. The sums are exact in floating point.
const EVENT_OFFSET: u64 = 1_000_000_000_000;

/// Returns the ID for an object that was not imported.
pub(super) fn native(id: u32) -> u64 {
    OFFSET + u64::from(id)
}

pub(super) fn native_event(id: u64) -> u64 {
    EVENT_OFFSET + id
}

/// An ID that a script has sent.
#[derive(Clone, Copy)]
pub(super) enum Id {
    Imported(u64),
    Native(u64),
}

impl Id {
    pub(super) fn parse(text: &str) -> Option<Id> {
        Id::split(text, OFFSET)
    }

    pub(super) fn parse_event(text: &str) -> Option<Id> {
        Id::split(text, EVENT_OFFSET)
    }

    fn split(text: &str, offset: u64) -> Option<Id> {
        let id: u64 = text.trim().parse().ok()?;
        Some(id.checked_sub(offset).map_or(Id::Imported(id), Id::Native))
    }
}

/// Returns the ID in Elpis for each of a script's IDs, or 0 if there is none.
pub(super) async fn resolve(store: &ScopedStore, kind: Kind, texts: &[&str]) -> Result<Vec<u32>, ApiError> {
    let numbers: Vec<u64> = texts.iter().filter_map(|text| text.trim().parse().ok()).collect();
    let imported = store.source_objects_by_id(kind.0, &numbers).await?;
    let imported: HashMap<u64, u64> =
        imported.iter().map(|object| (object.source_id, object.local_id)).collect();
    let local = |text: &str| {
        let id: u64 = text.trim().parse().ok()?;
        u32::try_from(imported.get(&id).copied().or(id.checked_sub(OFFSET))?).ok()
    };
    Ok(texts.iter().map(|text| local(text).unwrap_or(0)).collect())
}

/// The imported ones among some objects, by their IDs in Elpis.
#[derive(Default)]
pub(super) struct IdMap(HashMap<u64, SourceObject>);

impl IdMap {
    pub(super) async fn read(store: &ScopedStore, kind: Kind, mut ids: Vec<u32>) -> Result<IdMap, ApiError> {
        ids.sort_unstable();
        ids.dedup();
        ids.retain(|id| *id != 0);
        let objects = store.source_objects_by_local_id(kind.0, &ids).await?;
        // Merged objects are listed under their lowest ID.
        Ok(IdMap(objects.into_iter().rev().map(|object| (object.local_id, object)).collect()))
    }

    /// Returns the ID for scripts. 0 stands for no object in both systems.
    pub(super) fn get(&self, id: u32) -> u64 {
        match self.0.get(&u64::from(id)) {
            Some(object) => object.source_id,
            None if id == 0 => 0,
            None => native(id),
        }
    }

    /// Returns what the import has noted about an object, if anything.
    pub(super) fn detail(&self, id: u32) -> Option<&str> {
        self.0.get(&u64::from(id)).map(|object| object.detail.as_str()).filter(|detail| !detail.is_empty())
    }
}
