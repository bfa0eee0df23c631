//! Logic for database size and free space that the API and the pages share.

use crate::app::App;
use crate::auth::Caller;
use crate::http::error::ApiError;
use crate::node_status;
use elpis_api::database::Disk;
use elpis_store::{DatabaseDiagnostics, Retention, SampleSizes};

pub(crate) struct Storage {
    pub(crate) info: DatabaseDiagnostics,
    pub(crate) samples: SampleSizes,
    pub(crate) retention: Retention,
    /// Whether old samples are archived to a history database.
    pub(crate) is_archiving: bool,
    /// Unix time of the oldest numeric samples that retention may delete; `None` if it deletes none.
    retention_start: Option<i64>,
    pub(crate) disks: Vec<Disk>,
}

impl Storage {
    pub(crate) async fn read(caller: &Caller, app: &App) -> Result<Storage, ApiError> {
        let store = caller.store(app)?;
        let (info, samples) = (store.diagnostics().await?, store.sample_sizes().await?);
        let (retention, history) = (store.retention().await?, store.history_settings().await?);
        let [retention_start, ..] = history.retention_starts();
        let days = match history.enabled {
            true => history.days + history.overlap_h.div_ceil(24),
            false => retention_start.map_or(0, |_| retention.samples),
        };
        let now = app.now();
        // If the node daemon does not respond, still show everything but the disks.
        let nodes = app.node.get().await.as_ref().map(|status| status.nodes.clone()).unwrap_or_default();
        let disk = |node: node_status::Node| {
            let free_bytes = node.disk?.free_bytes;
            Some(Disk { node: node.name, free_bytes, days_left: samples.days_left(now, free_bytes, days) })
        };
        let disks = nodes.into_iter().filter_map(disk).collect();
        Ok(Storage { info, samples, retention, is_archiving: history.enabled, retention_start, disks })
    }

    /// Returns the end of the month that will be purged next and the time of that purge, in Unix seconds.
    pub(crate) fn next_purge(&self) -> Option<(i64, i64)> {
        let (first, months) = (self.retention_start?, &self.samples.months);
        let starts = std::iter::once(i64::MIN).chain(months.iter().map(|month| month.until));
        let (_, month) =
            starts.zip(months).find(|(start, month)| *start >= first && month.until > 0 && month.rows > 0)?;
        (self.retention.samples > 0)
            .then(|| (month.until, month.until + i64::from(self.retention.samples) * 86_400))
    }
}
