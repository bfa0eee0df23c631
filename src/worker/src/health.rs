//! Tracks errors that prevent this node from running jobs. If one persists, the master reassigns the jobs to
//! another node.

use elpis_node_api::Progress;
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

#[derive(Debug)]
pub(crate) struct Trouble {
    progress: Progress,
    held: Mutex<BTreeMap<&'static str, String>>,
}

impl Trouble {
    pub(crate) fn new(progress: Progress) -> Trouble {
        Trouble { progress, held: Mutex::default() }
    }

    /// Sets the current error of a component, or clears it with `None`.
    pub(crate) fn set(&self, part: &'static str, why: Option<String>) {
        let mut held = self.held.lock().unwrap_or_else(PoisonError::into_inner);
        if held.get(part) == why.as_ref() {
            return;
        }
        match why {
            Some(why) => {
                tracing::warn!(part, %why, "cannot run jobs on this node");
                held.insert(part, why);
            }
            None => {
                tracing::info!(part, "jobs can run on this node again");
                held.remove(part);
            }
        }
        self.progress.set_unfit(held.values().next().cloned().unwrap_or_default());
    }
}
