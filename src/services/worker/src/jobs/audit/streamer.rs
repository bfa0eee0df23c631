//! Sends the chain's links to a syslog server, each at least once.
//!
//! Every change of the settings adds a link, so they are read only then and are not polled.

use super::{Context, TICK, stream_change, syslog};
use crate::job::JobError;
use elpis_log_forwarder::Connection;
use elpis_store::AuditStreamSettings;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

/// Delay before reconnecting, unless a new link arrives. It doubles from [`TICK`] up to this.
const MAX_BACKOFF: Duration = Duration::from_secs(16);
/// Time after which an idle connection proves that the server has accepted the client.
const STABLE_AFTER: Duration = Duration::from_secs(3);
/// How long a server that was replaced waits for the record of that change.
const CHAINING_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn run(context: &Context, sealed_sequence: u64) -> ! {
    // Unsealed links may have been replaced since they were sent.
    context.update(|state| state.stream_position = state.stream_position.min(sealed_sequence));
    let (mut tip, mut backoff, mut last_used) = (context.tip.subscribe(), TICK, None);
    loop {
        let Err(error) = Box::pin(follow_settings(context, &mut tip, &mut last_used)).await else { continue };
        let had_failed = !context.state.borrow().stream_error.is_empty();
        backoff = if had_failed { MAX_BACKOFF.min(backoff * 2) } else { TICK };
        if !had_failed {
            tracing::warn!(%error, "cannot stream the audit log; will retry");
        }
        context.update(|state| state.stream_error = error.to_string());
        sleep(TICK).await;
        tokio::select! {
            () = sleep(backoff - TICK) => {}
            _ = tip.changed() => {}
        }
    }
}

/// Streams until the settings change or the server closes an idle connection.
async fn follow_settings(
    context: &Context,
    tip: &mut watch::Receiver<u64>,
    last_used: &mut Option<AuditStreamSettings>,
) -> Result<(), JobError> {
    let last = *tip.borrow_and_update();
    let settings = Box::pin(stream_change::read_settings(context, last_used.as_ref())).await?;
    let settings = &*last_used.insert(settings);
    if settings.server.is_empty() {
        // The stream will start with the record that enables it.
        context.update(|state| (state.stream_position, state.stream_error) = (last, String::new()));
        return Ok(tip.changed().await?);
    }
    let client = stream_change::create_client(settings)?;
    let position = context.state.borrow().stream_position;
    let connection = client.connect(position).await?;
    Box::pin(Stream { context, connection, sent: position }.run(settings, tip)).await
}

struct Stream<'a> {
    context: &'a Context,
    connection: Connection,
    /// The sequence number of the last link that was written.
    sent: u64,
}

impl Stream<'_> {
    async fn run(
        mut self,
        settings: &AuditStreamSettings,
        tip: &mut watch::Receiver<u64>,
    ) -> Result<(), JobError> {
        let (connected, mut has_more) = (Instant::now(), true);
        loop {
            let has_links = tokio::select! {
                // Detect a broken connection before anything written to it counts as delivered.
                biased;
                closed = self.connection.closed() => {
                    closed?;
                    self.confirm(true);
                    return Ok(());
                }
                () = std::future::ready(()), if has_more => true,
                changed = tip.changed() => changed.map(|()| true)?,
                () = sleep(TICK) => false,
            };
            self.confirm(connected.elapsed() >= STABLE_AFTER);
            if has_links {
                has_more = self.send_batch().await?;
                if !has_more && self.context.run.store.audit_stream_settings().await? != *settings {
                    return Box::pin(self.send_last_links(tip)).await;
                }
            }
        }
    }

    /// Tells the server who changed the settings. The record was committed with them, but may not be chained yet.
    async fn send_last_links(&mut self, tip: &mut watch::Receiver<u64>) -> Result<(), JobError> {
        let Context { run, settled_id, .. } = self.context;
        let chaining = async {
            while !run.store.unchained_audit_records(settled_id.load(Relaxed)).await?.is_empty() {
                tip.changed().await?;
            }
            Ok::<_, JobError>(())
        };
        // A chainer that fails is reported as that, and must not keep the stream at its former server.
        match timeout(CHAINING_TIMEOUT, chaining).await {
            Ok(result) => result?,
            Err(_) => {
                tracing::warn!("the former syslog server does not get the record of the stream's change");
            }
        }
        while self.send_batch().await? {}
        Ok(())
    }

    fn now_ms(&self) -> u64 {
        self.context.run.now_ms().max(0).unsigned_abs()
    }

    /// Advances the durable position. Progress ends a failure, and so does a stable connection with nothing to confirm.
    fn confirm(&mut self, is_stable: bool) {
        let confirmed = self.connection.confirmed(self.now_ms());
        self.context.update(|state| {
            if confirmed > state.stream_position || (is_stable && confirmed == self.sent) {
                state.stream_error.clear();
            }
            state.stream_position = confirmed;
        });
    }

    /// Returns whether there were links to send.
    async fn send_batch(&mut self) -> Result<bool, JobError> {
        let run = &self.context.run;
        let links = run.store.export_audit_links(self.sent).await?;
        let Some(last) = links.last().map(|link| link.sequence) else { return Ok(false) };
        let (node, now) = (&run.link.welcome().name, self.context.now());
        let frames: Vec<u8> =
            links.into_iter().flat_map(|link| syslog::frames(link, run.cluster(), node, now)).collect();
        self.connection.write(&frames).await?;
        self.sent = last;
        self.connection.mark_sent(self.now_ms(), last);
        Ok(true)
    }
}
