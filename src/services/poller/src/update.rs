//! The poller's part in its own updates.

use crate::Config;
use crate::dial::{DialError, Dialer};
use elpis_agent_protocol::update::{UpdateOffer, UpdateStatus};
use elpis_self_update::{Download, Level, Updater};
use elpis_source_api::poller::ClusterAccess;
use http_body_util::BodyExt;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::timeout;

/// The time that an update has for reporting. It ends before a site counts as lost.
const TRIAL_TIME: Duration = Duration::from_secs(25);
/// A slow link extends it up to this, which is less than the timeout of systemd's watchdog.
const MAX_TRIAL_TIME: Duration = Duration::from_secs(100);
/// The numbers of answered heartbeats after which an update has passed: if its results were stored, and if it has none.
const HEARTBEATS_WITH_RESULTS: u32 = 3;
const HEARTBEATS_WITHOUT_RESULTS: u32 = 12;
/// Maximum number of nodes that one download tries.
const MAX_NODES: usize = 5;
const MAX_DOWNLOAD_SILENCE: Duration = Duration::from_secs(60);

/// Returns the updater, if the configuration allows updates.
pub(crate) fn updater(config: &Config) -> Option<Updater> {
    updater_with(config, TRIAL_TIME)
}

fn updater_with(config: &Config, trial_time: Duration) -> Option<Updater> {
    let log = |level, text: &str| match level {
        Level::Info => tracing::info!("update: {text}"),
        Level::Error => tracing::error!("update: {text}"),
    };
    Some(Updater::new("elpis-poller", &config.data, config.update_key.clone()?, trial_time, log))
}

/// What a poller on trial has shown.
#[derive(Debug, Default)]
pub(crate) struct Trial {
    pub(crate) answered_heartbeats: u32,
    pub(crate) has_results: bool,
    /// Whether the cluster has stored results since this poller has had some.
    pub(crate) has_stored: bool,
}

impl Trial {
    pub(crate) fn is_passed(&self) -> bool {
        match self.has_results {
            true => self.has_stored && self.answered_heartbeats >= HEARTBEATS_WITH_RESULTS,
            false => self.answered_heartbeats >= HEARTBEATS_WITHOUT_RESULTS,
        }
    }
}

/// Downloads updates in the background.
pub(crate) struct Updates {
    updater: Option<Updater>,
    pub(crate) status: Option<UpdateStatus>,
    /// Responses wait behind the checks, which every new connection receives again.
    pub(crate) longest_round_trip: Duration,
    /// Yields whether an update is ready for its trial.
    downloads: JoinSet<bool>,
}

impl Updates {
    pub(crate) fn new(config: &Config) -> Updates {
        let updater = updater(config);
        Updates {
            status: updater.as_ref().map(Updater::status),
            updater,
            longest_round_trip: Duration::ZERO,
            downloads: JoinSet::new(),
        }
    }

    pub(crate) fn offer(
        &mut self,
        config: &Config,
        offer: UpdateOffer,
        mut dialer: Dialer,
        cluster: ClusterAccess,
    ) {
        let trial_time = (TRIAL_TIME + 2 * self.longest_round_trip).min(MAX_TRIAL_TIME);
        let Some(updater) = updater_with(config, trial_time).filter(|_| self.downloads.is_empty()) else {
            return;
        };
        self.downloads.spawn(async move {
            let Some(download) = updater.accept(offer) else { return false };
            let mut result = Ok(());
            // During a rolling update, some nodes have other packages. The dialer moves on after each failure.
            for _ in 0..cluster.servers.len().clamp(1, MAX_NODES) {
                result = Box::pin(fetch(&download, &mut dialer, &cluster)).await;
                if result.is_ok() {
                    break;
                }
            }
            let finish = move || updater.finish(download, result);
            // The panic hook has logged a panic, and the cluster repeats its offer.
            spawn_blocking(finish).await.unwrap_or(false)
        });
    }

    /// Waits for the end of a download, and returns whether the poller must restart. `None` = there is no download.
    pub(crate) async fn finished(&mut self) -> Option<bool> {
        let is_ready = self.downloads.join_next().await?.unwrap_or(false);
        self.status = self.updater.as_ref().map(Updater::status);
        Some(is_ready)
    }
}

async fn fetch(download: &Download, dialer: &mut Dialer, cluster: &ClusterAccess) -> Result<(), String> {
    let response = dialer.get(cluster, &download.url_path()).await;
    let mut body = response.map_err(|(DialError::Failed(why) | DialError::Refused(why))| why)?;
    let mut file = tokio::fs::File::from_std(download.create_file().map_err(|error| error.to_string())?);
    let mut remaining = download.size();
    while let Some(frame) =
        timeout(MAX_DOWNLOAD_SILENCE, body.frame()).await.map_err(|_| "the response timed out")?
    {
        let data = frame.map_err(|error| error.to_string())?.into_data().unwrap_or_default();
        remaining = remaining.checked_sub(data.len() as u64).ok_or("the response is too large")?;
        file.write_all(&data).await.map_err(|error| error.to_string())?;
    }
    file.flush().await.map_err(|error| error.to_string())?;
    let download = download.clone();
    spawn_blocking(move || download.verify()).await.map_err(|error| error.to_string())?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_alone_passes_only_a_poller_without_results() {
        let passes = |answered_heartbeats, has_results, has_stored| {
            Trial { answered_heartbeats, has_results, has_stored }.is_passed()
        };
        assert!(passes(3, true, true) && passes(12, false, false));
        assert!(!passes(20, true, false) && !passes(3, false, false));
    }
}
