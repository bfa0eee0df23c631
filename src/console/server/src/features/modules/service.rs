//! Logic for modules that the API and the pages share.

use crate::http::error::ApiError;
use axum::http::HeaderName;
use elpis_monitor::setting::{apply_changes, module_settings};
use elpis_monitor::{ModuleId, SettingValues, ThresholdPreview, preview_counts};
use elpis_store::{ModuleRow, ScopedStore};

/// Length of the history on which thresholds are previewed, in seconds.
const PREVIEW_RANGE_S: i64 = 86_400;
/// Maximum number of samples in a threshold preview.
const MAX_PREVIEW_SAMPLES: u32 = 50_000;

pub(crate) async fn find_by_id(store: &ScopedStore, id: ModuleId) -> Result<ModuleRow, ApiError> {
    let row = store.module(id).await?;
    row.ok_or_else(|| {
        ApiError::not_found(format!("module {id} not found; `elpis module list` shows all modules"))
    })
}

/// Response header that is set if the history database was unreachable, so older samples or events may be
/// missing.
pub(crate) const HISTORY_UNREACHABLE_HEADER: HeaderName = HeaderName::from_static("x-history-away");

/// Evaluates the last day's samples with other thresholds.
pub(crate) async fn preview_thresholds(
    store: &ScopedStore,
    row: &ModuleRow,
    settings: &SettingValues,
    now: i64,
) -> Result<ThresholdPreview, ApiError> {
    let mut module = row.module.clone();
    apply_changes(module_settings(), &mut module, settings).map_err(ApiError::bad_request)?;
    let agent = store.resolve_agent(&format!("id:{}", module.agent), now).await?;
    let agent = agent.map(|row| row.agent).unwrap_or_default();
    let stored = store.samples(&module, now - PREVIEW_RANGE_S, now, MAX_PREVIEW_SAMPLES).await?;
    if stored.truncated && module.is_text() {
        return Err(ApiError::bad_request(
            "the module stored too much text in the last day to preview thresholds",
        ));
    }
    // The value in effect at the start of the day is the first sample.
    let before = stored.before.map(|(_, value)| (now - PREVIEW_RANGE_S, value));
    let samples: Vec<_> = before.into_iter().chain(stored.rows).collect();
    Ok(preview_counts(&agent, &module, &samples, now))
}

pub(crate) fn parse_module_id(text: &str) -> Result<ModuleId, ApiError> {
    text.parse().map(ModuleId).map_err(|_| {
        ApiError::bad_request(format!("{text:?} is not a valid module ID; `elpis module list` shows the IDs"))
    })
}
