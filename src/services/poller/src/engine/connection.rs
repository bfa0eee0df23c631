//! What the engine sends to the cluster, and does with its messages.

use super::{Engine, local_time, new_runner};
use crate::delivery::Delivery;
use crate::link::Event;
use crate::requests::Requests;
use crate::{Config, PollerError};
use elpis_monitor::check::CHECK_TYPES;
use elpis_node_api::boottime_ms;
use elpis_source_api::poller::{FromPoller, Heartbeat, Load, REPLAY_AFTER_S, ToPoller, VERSION};
use elpis_source_api::{ConnectionId, encode_frame};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;

/// What belongs to one connection.
pub(super) struct Connection {
    outgoing: mpsc::Sender<Vec<u8>>,
    delivery: Delivery,
    /// Whether the last heartbeat has announced a replay.
    pub(super) is_replaying: bool,
    requests: Requests,
}

fn check_types(config: &Config) -> Vec<String> {
    let needs_plugins =
        |name: &str| CHECK_TYPES.iter().any(|one| one.name == name && one.uses_plugin_server());
    let allowed =
        elpis_probe::check_types().filter(|name| config.plugin_socket.is_some() || !needs_plugins(name));
    allowed.map(str::to_owned).collect()
}

impl Engine<'_> {
    pub(super) fn deliver_traps(&mut self) -> Result<(), PollerError> {
        if self.connection.is_some()
            && self.state.clock.is_synchronized()
            && let Some(message) = self.traps.next_message(&self.state.clock).map_err(self.traps_error())?
        {
            self.send(&message);
        }
        Ok(())
    }

    /// Sends buffered results, once their times can be corrected.
    pub(super) fn deliver(&mut self) -> Result<(), PollerError> {
        let (now, error) = (self.now_ms().div_euclid(1000), self.buffer_error());
        while let Some(connection) = self.connection.as_mut().filter(|_| self.state.clock.is_synchronized()) {
            let (delivery, clock) = (&mut connection.delivery, &self.state.clock);
            let Some(frame) = delivery.next_frame(&mut self.buffer, clock, now).map_err(&error)? else {
                break;
            };
            if !connection.is_replaying
                && delivery.delay_s(&mut self.buffer, clock, now).map_err(&error)? > REPLAY_AFTER_S
            {
                self.send_heartbeat()?;
            }
            self.send_frame(frame);
        }
        Ok(())
    }

    /// Returns whether there is a connection.
    pub(super) fn send_heartbeat(&mut self) -> Result<bool, PollerError> {
        let (now_ms, error) = (self.now_ms(), self.buffer_error());
        let lag_s = u32::try_from(self.runner.take_lag_ms(now_ms) / 1000).unwrap_or(u32::MAX);
        let Some(connection) = &mut self.connection else { return Ok(false) };
        let delay_s =
            connection.delivery.delay_s(&mut self.buffer, &self.state.clock, now_ms.div_euclid(1000));
        let delay_s = delay_s.map_err(error)?;
        connection.is_replaying = delay_s > REPLAY_AFTER_S;
        let checks = u32::try_from(self.runner.check_count()).unwrap_or(u32::MAX);
        let load =
            Load { checks, lag_s, buffered_bytes: self.buffer.bytes(), delay_s, losses: self.buffer.losses };
        let in_progress = self.runner.long_running(Instant::now());
        let updates = self.updates.status.clone();
        self.send(&FromPoller::Heartbeat(Heartbeat {
            sent_at_ms: boottime_ms(),
            in_progress,
            load,
            updates,
        }));
        Ok(true)
    }

    pub(super) fn send(&mut self, message: &FromPoller) {
        match encode_frame(message) {
            Ok(frame) => self.send_frame(frame),
            Err(error) => tracing::error!(%error, "cannot encode a message for the cluster"),
        }
    }

    /// A full queue ends the connection. The next one resends the results.
    fn send_frame(&mut self, frame: Vec<u8>) {
        self.connection.take_if(|connection| connection.outgoing.try_send(frame).is_err());
    }

    pub(super) fn handle_event(&mut self, event: Event) -> Result<(), PollerError> {
        match event {
            Event::Connected(outgoing) => {
                let (delivery, requests) =
                    (Delivery::default(), Requests::new(self.config.allows_remote_sessions));
                self.traps.restart();
                self.connection = Some(Connection { outgoing, delivery, is_replaying: false, requests });
                let (release, check_types) =
                    (elpis_self_update::version().to_owned(), check_types(self.config));
                self.send(&FromPoller::Hello { version: VERSION, release, check_types });
                self.send_heartbeat().map(drop)
            }
            Event::Disconnected => {
                self.connection = None;
                self.flush()?;
                self.state.clock.prepare_saving(local_time());
                self.state.clock.lose_synchronization();
                self.save();
                Ok(())
            }
            Event::Refused(why) => Err(PollerError::Refused(why)),
            Event::Message(message) => self.handle_message(message),
        }
    }

    fn handle_message(&mut self, message: ToPoller) -> Result<(), PollerError> {
        let now_ms = self.now_ms();
        match message {
            ToPoller::Closing(_) | ToPoller::KeepAlive => {}
            ToPoller::Cluster(cluster) if cluster == self.identity.cluster => {}
            ToPoller::Cluster(cluster) => {
                self.cluster.send_replace(cluster.clone());
                (self.identity.cluster, self.is_identity_changed) = (cluster, true);
            }
            ToPoller::Time { sent_at_ms, cluster_ms } => {
                self.trial.answered_heartbeats = self.trial.answered_heartbeats.saturating_add(1);
                let round_trip =
                    Duration::from_millis(boottime_ms().saturating_sub(sent_at_ms).try_into().unwrap_or(0));
                self.updates.longest_round_trip = self.updates.longest_round_trip.max(round_trip);
                self.synchronize(cluster_ms, sent_at_ms)?;
            }
            ToPoller::Update(offer) => {
                self.updates.offer(
                    self.config,
                    offer,
                    self.identity.dialer(self.config)?,
                    self.identity.cluster.clone(),
                );
            }
            ToPoller::Shards(shards) => {
                for (shard, agents) in shards {
                    self.runner.set_shard(shard, &agents, now_ms);
                    self.assignments.set_shard(shard, agents).map_err(self.checks_error())?;
                }
            }
            ToPoller::Agents(agents) => {
                for agent in agents {
                    self.runner.set_agent(&agent, now_ms);
                    self.assignments.set_agent(agent).map_err(self.checks_error())?;
                }
            }
            ToPoller::Committed(number) => {
                let Some(connection) = &mut self.connection else { return Ok(()) };
                let forced =
                    connection.delivery.commit(number, &mut self.buffer).map_err(self.buffer_error())?;
                self.trial.has_stored |= self.trial.has_results;
                forced.into_iter().for_each(|module| self.runner.end_forced_run(module));
                self.deliver()?;
            }
            ToPoller::Repeat(requests) => {
                let declined = self.runner.repeat(ConnectionId::default(), requests);
                if !declined.is_empty() {
                    self.send(&FromPoller::Repeated(declined));
                }
            }
            ToPoller::Request(number, payload) => {
                if let Some(Connection { requests, outgoing, .. }) = &mut self.connection
                    && let Err(refusal) =
                        requests.start(number, &payload, self.runner.prober().clone(), outgoing.clone())
                {
                    self.send(&refusal);
                }
            }
            ToPoller::RequestInput(number, input) => {
                if let Some(connection) = &mut self.connection {
                    connection.requests.pass_input(number, input);
                }
            }
            ToPoller::RequestEnded(number) => {
                self.connection.iter_mut().for_each(|one| one.requests.stop(number));
            }
            ToPoller::DatagramsProcessed(replies) => {
                self.traps.finish(replies).map_err(self.traps_error())?;
                self.deliver_traps()?;
            }
        }
        Ok(())
    }

    fn synchronize(&mut self, cluster_ms: i64, sent_ms: i64) -> Result<(), PollerError> {
        let is_first = !self.state.clock.is_synchronized();
        if is_first {
            // These results belong to the era that ends now.
            self.flush()?;
        }
        let has_jumped = self.state.clock.synchronize(cluster_ms, (sent_ms, boottime_ms()));
        if has_jumped {
            tracing::info!("the time was wrong; following the cluster's");
            // The slots of running probes are wrong too.
            self.runner = new_runner(self.config);
            self.schedule_all()?;
        }
        if is_first || has_jumped {
            self.save();
            self.deliver()?;
        }
        Ok(())
    }
}
