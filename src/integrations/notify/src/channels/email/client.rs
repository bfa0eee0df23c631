//! The SMTP servers that all email channels share: their order, their connections and the login.

use super::oauth::TokenSource;
use super::session::{Envelope, Session, SessionError, Transaction};
use crate::SmtpSettings;
use crate::redact::Redactor;
use elpis_monitor::alert::SmtpRelay;
use elpis_monitor::channel::{Mailbox, ascii_host};
use elpis_panics::inherit;
use elpis_tls::outbound::Outbound;
use lettre::transport::smtp::authentication::{Credentials, Mechanism};
use lettre::transport::smtp::extension::ClientId;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{AcquireError, Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep};

/// Microsoft 365 allows three concurrent connections.
pub(super) const MAX_CONNECTIONS: usize = 3;
/// How long an unused connection stays open.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a server that failed is tried last, so that not every email waits for its timeout.
const DEMOTION: Duration = Duration::from_secs(300);

#[derive(Debug)]
pub(crate) struct SmtpClient {
    servers: Vec<Server>,
    settings: SmtpSettings,
    /// The configured sender, or else the user if that is an address: providers reject other senders.
    sender: Option<Mailbox>,
    ehlo_name: ClientId,
    oauth: Option<TokenSource>,
    outbound: Outbound,
    slots: Semaphore,
}

#[derive(Debug)]
struct Server {
    address: SmtpRelay,
    state: Arc<Mutex<ServerState>>,
}

#[derive(Debug, Default)]
struct ServerState {
    failed_at: Option<Instant>,
    idle: Vec<(Instant, Session)>,
}

/// Permission to use one connection at a time.
pub(super) struct Slot<'a> {
    client: &'a SmtpClient,
    _permit: Result<SemaphorePermit<'a>, AcquireError>,
}

impl SmtpClient {
    pub(crate) fn new(settings: &SmtpSettings, outbound: Outbound) -> Result<SmtpClient, String> {
        let servers = SmtpRelay::parse_list(&settings.servers)?;
        if servers.is_empty() {
            return Err(
                "no SMTP server is set; run `elpis alert delivery --smtp-server smtp://HOST:PORT`".to_owned()
            );
        }
        let sender = match settings.sender.as_str() {
            "" => Mailbox::parse(&settings.user).ok().filter(|user| user.domain().contains('.')),
            sender => Some(Mailbox::parse(sender)?),
        };
        let hostname = nix::unistd::gethostname().unwrap_or_default().to_string_lossy().into_owned();
        Ok(SmtpClient {
            servers: servers.into_iter().map(|address| Server { address, state: Arc::default() }).collect(),
            ehlo_name: ClientId::Domain(ehlo_name(&settings.ehlo_name, &hostname, sender.as_ref())),
            oauth: TokenSource::new(settings)?,
            settings: settings.clone(),
            sender,
            outbound,
            slots: Semaphore::new(MAX_CONNECTIONS),
        })
    }

    /// The From address. `default_domain` is used if neither the sender nor the user provides one.
    pub(super) fn sender(&self, default_domain: &str) -> Mailbox {
        let default = || Mailbox { name: String::new(), address: format!("elpis@{default_domain}") };
        let Mailbox { name, address } = self.sender.clone().unwrap_or_else(default);
        Mailbox { name: if name.is_empty() { "Elpis".to_owned() } else { name }, address }
    }

    pub(super) async fn acquire(&self) -> Slot<'_> {
        Slot { client: self, _permit: self.slots.acquire().await }
    }

    /// Reuses an idle connection, or opens one.
    async fn connect(&self, server: &Server) -> Result<Session, String> {
        loop {
            let Some((_, mut session)) = server.state.lock().idle.pop() else { break };
            if session.is_alive().await {
                return Ok(session);
            }
        }
        if server.address.is_anonymous {
            return Session::open(&server.address, &self.ehlo_name, None, &self.outbound).await;
        }
        let SmtpSettings { user, password, .. } = &self.settings;
        let login: Option<(&[Mechanism], String)> = match &self.oauth {
            Some(oauth) => Some((&[Mechanism::Xoauth2], oauth.access_token(&self.outbound).await?)),
            None => (!user.is_empty()).then(|| (&[Mechanism::Plain, Mechanism::Login][..], password.clone())),
        };
        let redactor = Redactor::new(login.iter().map(|(_, secret)| secret.as_str()));
        let login = login.map(|(mechanisms, secret)| (mechanisms, Credentials::new(user.clone(), secret)));
        let session = Session::open(&server.address, &self.ehlo_name, login, &self.outbound).await;
        if let (Err(_), Some(oauth)) = (&session, &self.oauth) {
            // The token may have been revoked before it expired.
            oauth.discard().await;
        }
        // A server's rejection may repeat the command that contained the password.
        session.map_err(|why| redactor.redact(&why))
    }
}

impl Server {
    fn name(&self) -> String {
        format!("{}:{}", self.address.host, self.address.port)
    }

    fn demote(&self) {
        self.state.lock().failed_at = Some(Instant::now());
    }

    /// Keeps a working connection for the next email, and closes it if none follows.
    fn release(&self, session: Session) {
        self.state.lock().idle.push((Instant::now(), session));
        // Dropping the client closes its connections at once.
        let state = Arc::downgrade(&self.state);
        tokio::spawn(inherit(async move {
            sleep(IDLE_TIMEOUT).await;
            let Some(state) = state.upgrade() else { return };
            let expired: Vec<_> =
                state.lock().idle.extract_if(.., |(since, _)| since.elapsed() >= IDLE_TIMEOUT).collect();
            for (_, session) in expired {
                session.close().await;
            }
        }));
    }
}

/// One of the client's servers.
#[derive(Clone, Copy)]
pub(super) struct ServerRef<'a>(&'a Server);

impl ServerRef<'_> {
    pub(super) fn name(self) -> String {
        self.0.name()
    }
}

impl<'a> Slot<'a> {
    /// The servers in the configured order, except that those that failed recently come last, oldest failure first.
    pub(super) fn servers(&self) -> Vec<ServerRef<'a>> {
        let mut servers: Vec<_> = self.client.servers.iter().map(ServerRef).collect();
        servers.sort_by_cached_key(|server| {
            server.0.state.lock().failed_at.filter(|at| at.elapsed() < DEMOTION)
        });
        servers
    }

    /// Opens a connection to the first server that accepts one, and keeps it for the next email.
    pub(super) async fn connect_any(&self) -> Result<(), String> {
        let mut errors = Vec::new();
        for ServerRef(server) in self.servers() {
            match self.client.connect(server).await {
                Ok(session) => {
                    server.release(session);
                    return Ok(());
                }
                Err(why) => {
                    server.demote();
                    errors.push(format!("{}: {why}", server.name()));
                }
            }
        }
        Err(errors.join("; "))
    }

    /// Sends an email through one server. A failure to connect or authenticate counts as transient, because an operator
    /// can correct it while the notification waits.
    pub(super) async fn send(
        &self,
        ServerRef(server): ServerRef<'a>,
        envelope: &Envelope,
    ) -> Result<Transaction, SessionError> {
        let send = async {
            let mut session = self.client.connect(server).await.map_err(SessionError::transient)?;
            let transaction = session.send(envelope).await?;
            match transaction.response {
                Some(_) => {
                    server.state.lock().failed_at = None;
                    server.release(session);
                }
                None => session.close().await,
            }
            Ok(transaction)
        };
        send.await.inspect_err(|_| server.demote())
    }
}

/// Servers expect a fully qualified name, and Google's relay expects one in the sender's domain. Performs no
/// I/O.
fn ehlo_name(configured: &str, hostname: &str, sender: Option<&Mailbox>) -> String {
    let hostname = ascii_host(hostname)
        .filter(|name| !name.starts_with("localhost"))
        .unwrap_or_else(|| "elpis".to_owned());
    match sender.and_then(|sender| ascii_host(sender.domain())) {
        _ if !configured.is_empty() => configured.to_owned(),
        _ if hostname.contains('.') => hostname,
        Some(domain) => format!("{hostname}.{domain}"),
        // `.internal` is reserved for private networks.
        None => format!("{hostname}.internal"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ehlo_name_is_fully_qualified() {
        let sender = Mailbox::parse("alerts@example.org").unwrap();
        assert_eq!(ehlo_name("mx.example.net", "n1", Some(&sender)), "mx.example.net");
        assert_eq!(ehlo_name("", "n1.dc.example.net", Some(&sender)), "n1.dc.example.net");
        assert_eq!(ehlo_name("", "n1", Some(&sender)), "n1.example.org");
        assert_eq!(ehlo_name("", "localhost.localdomain", None), "elpis.internal");
    }
}
