//! Receives the reports of the site's software agents. They share the buffer of the results.

use crate::{Config, PollerError};
use elpis_source_api::{Reading, ReportFile};
use elpis_tentacle::audit::AuditDestination;
use elpis_tentacle::protocol::Limits;
use elpis_tentacle::standalone::{Mode, QueuedReport, StandaloneConfig, StandaloneServer};
use std::path::Path;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::{CancellationToken, DropGuard};

const MAX_CONNECTIONS: usize = 100;
/// Reports are accepted at this rate, which leaves half of the link to the results.
const BYTES_PER_S: u32 = 512 << 10;

pub(crate) struct Reports {
    queue: mpsc::Receiver<QueuedReport>,
    next_allowed: Instant,
    _server: DropGuard,
}

fn read_password(path: &Path) -> Result<String, PollerError> {
    let text = std::fs::read_to_string(path).map_err(PollerError::file(path))?;
    match text.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']) {
        "" => Err(PollerError::file(path)("it is empty")),
        password => Ok(password.to_owned()),
    }
}

impl Reports {
    /// Starts the Tentacle server, if one is configured. It runs until this is dropped.
    pub(crate) async fn listen(config: &Config) -> Result<Reports, PollerError> {
        let ((sender, queue), stop) = (mpsc::channel(1), CancellationToken::new());
        if let Some(address) = config.tentacle_listen {
            let settings = StandaloneConfig {
                mode: Mode::Queue(sender),
                limits: Limits::default(),
                max_connections: MAX_CONNECTIONS,
                password: config.tentacle_password_file.as_deref().map(read_password).transpose()?,
                tls: None,
                allowed_networks: config.tentacle_networks.clone(),
                cluster_networks: Vec::new(),
                audit_log: AuditDestination::Stdout,
            };
            let failed = |why| PollerError::Listen(address, why);
            let listener = TcpListener::bind(address).await.map_err(failed)?;
            tokio::spawn(StandaloneServer::open(settings).map_err(failed)?.run(vec![listener], stop.clone()));
        }
        Ok(Reports { queue, next_allowed: Instant::now(), _server: stop.drop_guard() })
    }

    /// Returns the next report; `None` = there is no server. This method is cancel safe.
    pub(crate) async fn receive(&mut self) -> Option<QueuedReport> {
        if self.queue.is_closed() {
            return None;
        }
        sleep_until(self.next_allowed).await;
        let report = self.queue.recv().await?;
        self.next_allowed = Instant::now() + Duration::from_secs(report.content.len() as u64) / BYTES_PER_S;
        Some(report)
    }
}

/// Returns the reading for a report. An invalid one is forwarded too, because the cluster notifies its agent's operators.
pub(crate) fn to_reading(name: String, content: Vec<u8>, received_ms: i64) -> Reading {
    let (xml, _) = elpis_agent_protocol::report::verify(&content);
    let parsed = elpis_agentxml::read(xml, &elpis_agentxml::Limits::default()).ok();
    let agent = parsed.as_ref().and_then(|report| report.agent_name().ok()).map(str::to_owned);
    let agent = agent.or_else(|| elpis_agentxml::extract_agent_name(xml)).unwrap_or_else(|| name.clone());
    Reading::File(Box::new(ReportFile { agent: agent.trim_end().to_owned(), name, received_ms, content }))
}
