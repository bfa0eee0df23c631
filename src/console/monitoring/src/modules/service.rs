//! Logic for modules that the API and the pages share.

use elpis_console_core::http::error::ApiError;
use elpis_monitor::setting::{apply_changes, module_settings};
use elpis_monitor::{SettingValues, ThresholdPreview, preview_counts};
use elpis_store::{ModuleRow, ScopedStore, SettingsUpdate};

/// Length of the history on which thresholds are previewed, in seconds.
const PREVIEW_RANGE_S: i64 = 86_400;
/// Maximum number of samples in a threshold preview.
const MAX_PREVIEW_SAMPLES: u32 = 50_000;

/// Evaluates the last day's samples with other thresholds.
pub(crate) async fn preview_thresholds(
    store: &ScopedStore,
    row: &ModuleRow,
    settings: &SettingValues,
    now: i64,
) -> Result<ThresholdPreview, ApiError> {
    let mut module = row.module.clone();
    apply_changes(module_settings(), &mut module, settings)?;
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
    // No status lasts across lost samples.
    let (mut total, mut remaining) = (ThresholdPreview::default(), samples.as_slice());
    for end in stored.losses.into_iter().chain([now]) {
        let (known, later) = remaining.split_at(remaining.partition_point(|(at, _)| *at < end));
        let counts = preview_counts(&agent, &module, known, end);
        (total.critical, total.warning) = (total.critical + counts.critical, total.warning + counts.warning);
        remaining = later;
    }
    Ok(total)
}

pub(crate) fn changes<Id>(
    ids: impl Iterator<Item = Id>,
    settings: &SettingValues,
) -> Vec<SettingsUpdate<Id>> {
    ids.map(|id| SettingsUpdate::new(id, settings.clone())).collect()
}
