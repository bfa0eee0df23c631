//! Reports the lanes' failures to read the spool as a failing background task.

use elpis_tasks::{Next, Tasks};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::watch;

const INTERVAL: Duration = Duration::from_secs(1);

/// The current error of each lane that has one.
#[derive(Debug, Default)]
pub(crate) struct SpoolErrors(watch::Sender<BTreeMap<u16, String>>);

impl SpoolErrors {
    pub(crate) fn set(&self, lane: u16, error: Option<&String>) {
        self.0.send_if_modified(|errors| match error {
            Some(error) => errors.insert(lane, error.clone()).is_none(),
            None => errors.remove(&lane).is_some(),
        });
    }

    /// Runs until it is dropped, and sleeps while there is no error.
    pub(crate) async fn report(&self, tasks: &Tasks) {
        // Waiting for an error is not a hung step.
        let mut task = tasks.start("read the spool", INTERVAL).with_step_limit(None);
        let mut errors = self.0.subscribe();
        loop {
            let error = errors
                .borrow_and_update()
                .values()
                .next()
                .map(|why| format!("{why}; check this node's disk"));
            task.finish_step(error.as_ref().map_or(Ok(Next::Interval), Err)).await;
            if error.is_none() && errors.changed().await.is_err() {
                return;
            }
        }
    }
}
