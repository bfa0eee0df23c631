//! Chooses the agent for each report that a poller forwards: the one with its name if that is in the site, or else `NAME@SITE`.

use elpis_console_core::auth::pollers::EnrolledPoller;
use elpis_monitor::site::{forwarded_name, site_of};
use elpis_source_api::Reading;
use std::collections::{BTreeSet, HashMap};
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// How long a choice is remembered, and how many are.
const LIFETIME: Duration = Duration::from_secs(10);
const MAX_NAMES: usize = 10_000;
/// Shorter than the silence at which the poller gives up.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(4);
/// No agent's name is longer.
const MAX_NAME_BYTES: usize = 1_020;
/// With its site, a file's name must fit into the table of held reports.
const MAX_FILE_NAME_BYTES: usize = 220;

#[derive(Default)]
pub(super) struct ReportNames {
    /// Whether an agent in the site has each name.
    is_own: HashMap<String, bool>,
    since: Option<Instant>,
}

impl ReportNames {
    /// Sets the agents of the reports among these readings. Fails if the database cannot be read.
    pub(super) async fn assign(
        &mut self,
        poller: &EnrolledPoller,
        readings: &mut [Reading],
    ) -> Result<(), String> {
        let mut files = Vec::from_iter(readings.iter_mut().filter_map(|one| match one {
            Reading::File(file) => Some(file),
            _ => None,
        }));
        if self.since.get_or_insert_with(Instant::now).elapsed() > LIFETIME || self.is_own.len() > MAX_NAMES {
            *self = ReportNames { is_own: HashMap::new(), since: Some(Instant::now()) };
        }
        for file in &mut files {
            file.name.truncate(file.name.floor_char_boundary(MAX_FILE_NAME_BYTES));
            file.agent.truncate(file.agent.floor_char_boundary(MAX_NAME_BYTES));
            file.agent.truncate(file.agent.trim_end().len());
        }
        let unknown = BTreeSet::from_iter(
            files.iter().map(|file| file.agent.as_str()).filter(|name| !self.is_own.contains_key(*name)),
        );
        if !unknown.is_empty() {
            let unknown = Vec::from_iter(unknown);
            let own = timeout(LOOKUP_TIMEOUT, poller.own_agents(&unknown))
                .await
                .map_err(|_| "the database did not respond")?;
            let own = own.map_err(|error| format!("cannot read the site's agents: {error}"))?;
            self.is_own.extend(unknown.into_iter().map(|name| (name.to_owned(), false)));
            self.is_own.extend(own.into_iter().map(|name| (name, true)));
        }
        for file in files.into_iter().filter(|file| self.is_own.get(&file.agent) != Some(&true)) {
            file.agent = forwarded_name(&file.agent, site_of(&poller.name));
        }
        Ok(())
    }
}
