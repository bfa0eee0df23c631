//! Web pages and the API.
//!
//! One process a node. It reads the database directly and changes it under its own fence row (`<node>/console`);
//! without a lease it is read-only and says so. What concerns the cluster it asks the node agent, so that the cluster
//! page works without the database. The API is served twice: on the local socket `run/api.sock` for the command line
//! (whoever may open the socket may do everything), and over TLS for people and programs that have signed in.
//!
//! Pages are HTML made here; a small script makes them follow what changes and nothing needs it. Style and script are
//! built in, the browser is told to load nothing from elsewhere.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod accept;
mod access;
mod again;
mod api;
mod app;
mod asked;
mod assets;
mod certificate;
mod checks;
mod csv;
pub mod emergency;
mod fetch;
mod graph;
mod health;
mod keep;
mod link_thread;
mod live;
mod metrics;
pub mod operations;
mod orders;
mod pages;
pub mod parse_check;
mod purge;
mod refusal;
mod request_limits;
mod routes;
mod serve;
mod status;
mod update;

pub use fetch::{Ending, Fetched, fetch};

/// Forms of the console's pages that change something: path, and the operation as the audit names it.
pub fn forms() -> impl Iterator<Item = (&'static str, &'static str)> {
    routes::FORMS.iter().map(|form| (form.path, form.operation))
}

use access::{secrets, sign_in};
use app::App;
use elpis_monitor::Role as Rights;
use elpis_node_api::LinkError;
use elpis_tls::{Shown, given};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;

/// What the console process is told.
#[derive(Clone, Debug)]
pub struct ConsoleConfig {
    /// `node.sock` of this node.
    pub socket: PathBuf,
    /// Folder of this node; `run/api.sock`, certificate, key and the token of `/metrics` are in it.
    pub data: PathBuf,
    /// Address for browsers and programs (TLS).
    pub listen: SocketAddr,
    /// Password of the first administrator, read (and made, where it is missing) while nobody can sign in yet.
    pub admin_password: PathBuf,
    /// That password counts as chosen by a person. Else it must be changed before anything else is done.
    pub admin_password_stands: bool,
    /// Certificate chain and key (PEM) in the place of the machine's own, which is made once.
    pub certificate: Option<(PathBuf, PathBuf)>,
    /// Folder of the certificate that the operator gives by page or API ([`elpis_tls::given`]).
    pub given: PathBuf,
    /// Where an order fetches a newer image from when it names no address.
    pub updates: Option<String>,
    /// Socket for those on this machine who may only look; in a folder of theirs. `None` = there is none.
    pub readers: Option<PathBuf>,
    /// This node has a status screen, at which an emergency login may be opened.
    pub has_screen: bool,
    /// The folder of alert commands, which the console lists.
    pub commands: PathBuf,
}

impl ConsoleConfig {
    /// The usual settings for a node with this socket and folder.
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

/// Why the console ended.
#[derive(Debug, thiserror::Error)]
pub enum ConsoleError {
    /// The node agent.
    #[error(transparent)]
    Link(#[from] LinkError),
    /// The system refused a thread.
    #[error("cannot start a thread: {0}; raise the limit of threads or free memory")]
    Thread(#[source] std::io::Error),
    /// A socket or an address.
    #[error(
        "cannot listen on {what}: {source}; is it in use by another process, or out of reach for this user?"
    )]
    Listen {
        /// Which one.
        what: String,
        /// Why.
        source: std::io::Error,
    },
    /// A file of the node's folder.
    #[error("cannot use {what}: {source}")]
    File {
        /// Which one.
        what: String,
        /// Why.
        source: std::io::Error,
    },
}

fn file(path: &Path) -> impl FnOnce(std::io::Error) -> ConsoleError {
    let what = path.display().to_string();
    move |source| ConsoleError::File { what, source }
}

/// Registers at the node agent and serves until told to stop. Ends with [`LinkError::Superseded`] when another process
/// has taken its place.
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
    let shown = Shown::open(&certificate, &key, Some(config.given.join(given::FILE))).map_err(odd)?;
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
