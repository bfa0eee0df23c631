//! Determines which times have expired under the retention settings.

use crate::{HistorySettings, Store, StoreError};
use elpis_monitor::clock::ClockHistory;
use std::ops::Range;

/// The expired times of each kind of data; `None` = the purge deletes none of it.
pub(super) struct Cutoffs {
    pub(super) clock: ClockHistory,
    pub(super) history: HistorySettings,
    pub(super) numbers: Option<Range<i64>>,
    pub(super) texts: Option<Range<i64>>,
    pub(super) events: Option<Range<i64>>,
    pub(super) statuses: Option<i64>,
}

impl Store {
    pub(super) async fn retention_cutoffs(&self, now: i64) -> Result<Cutoffs, StoreError> {
        let (clock, retention) = (self.clock(now).await?, self.retention().await?);
        // Data that must be archived first is deleted by the `history` job instead.
        let history = self.history_settings().await?;
        let [numbers_start, texts_start, events_start] = history.retention_starts();
        // Releases before the retention hold stopped archiving without recording one.
        let event_days = if retention.events == 0 { 0 } else { retention.events.max(history.event_days) };
        let cutoff = |days: u32| (days > 0).then(|| clock.cutoff_days(days));
        let expired =
            |start: Option<i64>, days| Some(start?..cutoff(days)?).filter(|range| !range.is_empty());
        Ok(Cutoffs {
            numbers: expired(numbers_start, retention.samples),
            texts: expired(texts_start, retention.texts),
            events: expired(events_start, event_days),
            statuses: cutoff(retention.statuses),
            clock,
            history,
        })
    }
}
