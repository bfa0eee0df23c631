//! The IDs that scripts see. An imported object keeps its ID, and any other gets its ID in Elpis plus an offset.

use elpis_console_core::http::error::ApiError;
use elpis_pandora::Kind;
use elpis_store::ScopedStore;
use elpis_store::pandora::api::SourceObject;
use std::collections::HashMap;

/// It is above every ID of Pandora FMS, and leaves the sums exact in floating point.
const OFFSET: u64 = 1_000_000_000_000;

/// Returns the ID for an object that was not imported.
pub(super) fn native(id: impl Into<u64>) -> u64 {
    OFFSET + id.into()
}

/// An ID that a script has sent.
#[derive(Clone, Copy)]
pub(super) enum Id {
    Imported(u64),
    Native(u64),
}

impl Id {
    pub(super) fn parse(text: &str) -> Option<Id> {
        let id: u64 = text.trim().parse().ok()?;
        Some(id.checked_sub(OFFSET).map_or(Id::Imported(id), Id::Native))
    }
}

/// Returns the ID in Elpis for each of a script's IDs, or 0 if there is none.
pub(super) async fn resolve(store: &ScopedStore, kind: Kind, texts: &[&str]) -> Result<Vec<u32>, ApiError> {
    let numbers: Vec<u64> = texts.iter().filter_map(|text| text.trim().parse().ok()).collect();
    let imported = store.source_objects_by_id(kind.0, &numbers).await?;
    let imported: HashMap<u64, u64> =
        imported.iter().map(|object| (object.source_id, object.local_id)).collect();
    let local = |text: &str| match Id::parse(text)? {
        Id::Imported(id) => u32::try_from(*imported.get(&id)?).ok(),
        Id::Native(id) => u32::try_from(id).ok(),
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
