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
    /// Returns the times from which numeric samples, text samples and events are kept, in either database; 0 = forever.
    #[crate::boxed]
    pub async fn retained_since(&self, now: i64) -> Result<[i64; 3], StoreError> {
        let Cutoffs { clock, history, numbers, texts, events, .. } = self.retention_cutoffs(now).await?;
        let mut since = [numbers, texts, events].map(|expired| expired.map_or(0, |range| range.end));
        let is_archived = history.retention_starts().map(|start| start.is_none());
        if is_archived.contains(&true) {
            let found =
                crate::admin::history::inspect_history(&history, crate::admin::history::TOTAL_TIMEOUT).await;
            if !found.reachable {
                let text =
                    format!("cannot read the retention of Elpis's history database: {}", found.problem);
                return Err(StoreError::Conflict(text));
            }
            let days = [found.retention.numeric_days, found.retention.text_days, found.retention.event_days];
            for kind in (0..3).filter(|kind| is_archived[*kind] && days[*kind] > 0) {
                since[kind] = clock.cutoff_days(days[kind]);
            }
        }
        Ok(since)
    }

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
