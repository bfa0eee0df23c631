//! The web console and the API.
//!
//! Each node runs one console process. It reads the database directly and writes under its own fence row
//! (`<node>/console`). Without a lease it is read-only and shows that. It gets cluster information from the
//! node daemon, so the cluster page works without the database. The API is served on the local socket
//! `run/api.sock` for the CLI, where anyone who can open the socket has full access, and over TLS for
//! signed-in users and API clients.
//!
//! Pages are rendered on the server. A small script keeps them up to date, but they all work without it. The
//! stylesheet and the script are embedded, and the Content-Security-Policy forbids external resources.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod access;
mod api;
mod app;
mod assets;
mod certificate;
mod check_form;
mod cluster_admin;
mod csv;
mod download;
pub mod emergency;
mod error;
mod graph;
mod health;
mod join;
mod link_thread;
mod metrics;
mod node_status;
pub mod operations;
mod pages;
pub mod parse_check;
mod purge;
mod query;
mod request_limits;
mod retention;
mod retry;
mod routes;
mod serve;
mod sse;
mod update;

pub use download::{Ending, Fetched, fetch};

/// Returns the path and the audit operation name of each console form that makes a change.
pub fn forms() -> impl Iterator<Item = (&'static str, &'static str)> {
    routes::FORMS.iter().map(|form| (form.path, form.operation))
}

use access::{secrets, sign_in};
use app::App;
use elpis_monitor::Role as Rights;
use elpis_node_api::LinkError;
use elpis_tls::{Shown, custom_cert};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;

/// Configuration of the console process.
#[derive(Clone, Debug)]
pub struct ConsoleConfig {
    /// Path of this node's `node.sock`.
    pub socket: PathBuf,
    /// The node's data directory, which contains `run/api.sock`, the certificate, its key and the `/metrics`
    /// token.
    pub data: PathBuf,
    /// The TLS listen address for browsers and API clients.
    pub listen: SocketAddr,
    /// File with the initial administrator password. It is read, or generated if missing, while no user
    /// exists.
    pub admin_password: PathBuf,
    /// Whether the initial password counts as chosen by a user. Otherwise it must be changed at the first
    /// sign-in.
    pub admin_password_stands: bool,
    /// Certificate chain and key files (PEM) to use instead of the self-signed certificate, which is
    /// generated once.
    pub certificate: Option<(PathBuf, PathBuf)>,
    /// Directory of the custom certificate that an operator installs through the console or the API.
    pub given: PathBuf,
    /// The default URL from which update images are downloaded.
    pub updates: Option<String>,
    /// Path of the read-only socket for local viewers, in a directory that they can access; `None` disables
    /// it.
    pub readers: Option<PathBuf>,
    /// Whether this node has a status screen, at which an emergency login is possible.
    pub has_screen: bool,
    /// The directory of alert commands, which the console lists.
    pub commands: PathBuf,
}

impl ConsoleConfig {
    /// Returns the default configuration for a node with the given socket and data directory.
    pub fn new(socket: PathBuf, data: PathBuf) -> ConsoleConfig {
        ConsoleConfig {
            socket,
            listen: SocketAddr::from(([0, 0, 0, 0], 443)),
            admin_password: data.join("admin.password"),
            admin_password_stands: false,
            certificate: None,
            given: data.join("certificate"),
            updates: None,
            readers: None,
            has_screen: false,
            commands: PathBuf::from("/etc/elpis/commands"),
            data,
        }
    }
}

/// An error that stops the console.
#[derive(Debug, thiserror::Error)]
pub enum ConsoleError {
    /// The link to the node daemon failed.
    #[error(transparent)]
    Link(#[from] LinkError),
    /// A thread could not be started.
    #[error("cannot start a thread: {0}; raise the thread limit or free memory")]
    Thread(#[source] std::io::Error),
    /// A socket or an address could not be bound.
    #[error(
        "cannot listen on {what}: {source}; check that no other process uses it and that this user has \
         permission"
    )]
    Listen {
        /// The socket path or address.
        what: String,
        /// The underlying error.
        source: std::io::Error,
    },
    /// A file in the node's data directory could not be used.
    #[error("cannot use {what}: {source}")]
    File {
        /// The file's path.
        what: String,
        /// The underlying error.
        source: std::io::Error,
    },
}

fn file(path: &Path) -> impl FnOnce(std::io::Error) -> ConsoleError {
    let what = path.display().to_string();
    move |source| ConsoleError::File { what, source }
}

/// Registers with the node daemon and serves requests until `stop` is cancelled.
///
/// # Errors
/// If startup fails, or with [`LinkError::Superseded`] if another process registers as this node's console.
pub async fn run(config: ConsoleConfig, stop: CancellationToken) -> Result<(), ConsoleError> {
    let Some(connected) = stop.run_until_cancelled(link_thread::connect(config.socket.clone())).await else {
        return Ok(());
    };
    let (link, _link_thread) = connected?;
    let end = stop.child_token();
    let (certificate, key) = match &config.certificate {
        Some(given) => given.clone(),
        None => {
            let own = (config.data.join("console.crt"), config.data.join("console.key"));
            elpis_tls::make(&own.0, &own.1, &link.welcome().name, config.listen.ip())
                .map_err(file(&own.0))?;
            own
        }
    };
    let odd = |error: elpis_tls::TlsError| file(&certificate)(std::io::Error::other(error));
    let shown = Shown::open(&certificate, &key, Some(config.given.join(custom_cert::FILE))).map_err(odd)?;
    let acceptor = TlsAcceptor::from(Arc::new(shown.server(None, &[b"http/1.1"]).map_err(odd)?));
    let token = config.data.join("metrics.token");
    let (token, _) = secrets::read_or_make(&token, secrets::random).map_err(file(&token))?;
    let app = Arc::new(App::new(link.clone(), &config, token, shown.clone(), end.clone()));
    let origin = if config.admin_password_stands { sign_in::Origin::Chosen } else { sign_in::Origin::Made };
    let refused = |what: String| move |source| ConsoleError::Listen { what, source };
    let closed = !serve::has_role(&link, &link.map().borrow());
    let port = match closed {
        true => None,
        false => Some(TcpListener::bind(config.listen).await.map_err(refused(config.listen.to_string()))?),
    };
    let path = config.data.join("run/api.sock");
    let local = serve::bind_socket(&path).map_err(refused(path.display().to_string()))?;
    let readers = match &config.readers {
        Some(path) => Some(serve::bind_socket(path).map_err(refused(path.display().to_string()))?),
        None => None,
    };
    tracing::info!(socket = %path.display(), listen = %config.listen, certificate = shown.facts().0.sha256, "console is ready");
    let work = Box::pin(async {
        tokio::join!(
            app.db.clone().follow(link.clone(), end.clone()),
            shown.follow(end.clone()),
            sign_in::first_user(app.clone(), config.admin_password.clone(), origin),
            serve::local(Some(local), Rights::Admin, routes::local(app.clone()), end.clone()),
            serve::local(readers, Rights::Reader, routes::local(app.clone()), end.clone()),
            health::follow(&app),
            access::copy_cluster_audit(&app),
            access::keep_agents_password(&app, &config.given),
            access::keep_certificate(&app, &config.given),
            serve::tls_by_role(&link, (port, config.listen), acceptor, routes::web(app.clone()), end.clone()),
        );
    });
    tokio::select! {
        () = work => Ok(()),
        () = link.superseded() => {
            end.cancel();
            Err(LinkError::Superseded("another process registered as this node's console".into()).into())
        }
    }
}
