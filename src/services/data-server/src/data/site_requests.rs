//! Passes requests for a site, such as test runs, to one of its pollers, and their responses back. A request lasts until its
//! requester disconnects.

use super::sources::SourceSender;
use elpis_monitor::site::site_of;
use elpis_source_api::{ToDataServer, ToSource};
use std::collections::BTreeMap;

/// The connected pollers, and the requests that they are processing.
#[derive(Debug, Default)]
pub(super) struct Switchboard {
    /// By connection id.
    pollers: BTreeMap<u64, SourceSender>,
    /// The requester and its connection id, by the poller's connection id and the request's number.
    pending: BTreeMap<(u64, u64), (u64, SourceSender)>,
    last_number: u64,
}

impl Switchboard {
    pub(super) fn connect(&mut self, id: u64, sender: &SourceSender) {
        if !site_of(&sender.node).is_empty() {
            self.pollers.insert(id, sender.clone());
        }
    }

    pub(super) fn disconnect(&mut self, id: u64) {
        for ((poller, number), _) in self.pending.extract_if(.., |_, (requester, _)| *requester == id) {
            if let Some(poller) = self.pollers.get(&poller) {
                poller.send(&ToSource::PollerRequestEnded(number));
            }
        }
        let Some(poller) = self.pollers.remove(&id) else { return };
        for (_, (_, requester)) in self.pending.extract_if((id, 0)..=(id, u64::MAX), |_, _| true) {
            let why = format!("the poller {} has disconnected; try again", poller.node);
            requester.send(&ToSource::SiteResponse(Err(why)));
        }
    }

    /// Handles a request or a response from a connection, and returns any other message.
    pub(super) fn route<'a>(
        &mut self,
        (id, sender): (u64, &SourceSender),
        message: ToDataServer<'a>,
    ) -> Option<ToDataServer<'a>> {
        match message {
            ToDataServer::SiteRequest { site, payload } => {
                // An older connection may be that of a node which has just failed.
                let Some((poller_id, poller)) =
                    self.pollers.iter().rfind(|(_, one)| site_of(&one.node) == site)
                else {
                    let why =
                        format!("no poller of the site {site} is connected; see `elpis site show {site}`");
                    sender.send(&ToSource::SiteResponse(Err(why)));
                    return None;
                };
                self.last_number += 1;
                self.pending.insert((*poller_id, self.last_number), (id, sender.clone()));
                poller.send(&ToSource::PollerRequest(self.last_number, payload));
            }
            ToDataServer::PollerResponse(number, payload) => {
                let (_, requester) = self.pending.get(&(id, number))?;
                requester.send(&ToSource::SiteResponse(Ok((sender.node.to_string(), payload))));
            }
            ToDataServer::SiteInput(input) => {
                let ((poller, number), _) =
                    self.pending.iter().find(|(_, (requester, _))| *requester == id)?;
                self.pollers.get(poller)?.send(&ToSource::PollerRequestInput(*number, input));
            }
            other => return Some(other),
        }
        None
    }
}
