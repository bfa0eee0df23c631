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
//!
//! Each feature has its own folder in `features`. The code that they share is in `http`, `auth` and `ui`.
//! Background work that belongs to no feature is in `tasks`.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod app;
mod auth;
mod calc;
mod compat;
mod config;
mod expiring_cache;
mod feature;
mod features;
mod health;
mod http;
mod link_thread;
pub(crate) mod lookup;
mod metrics;
mod node_status;
pub mod operations;
mod tasks;
mod ui;

pub use compat::{command_name, released_request};
pub use features::update::download::{Download, DownloadOutcome, download};

/// Configuration files in YAML.
pub mod config_file {
    pub use crate::config::yaml::read as from_yaml;
    pub use crate::features::config::service::to_yaml;
}

/// Returns the OpenAPI document.
pub fn openapi_document() -> serde_json::Value {
    http::openapi::document(FEATURES)
}

/// Emergency login at an appliance's local screen.
pub mod emergency {
    pub use crate::features::emergency::service::redeem;
}

/// Returns the path and the audit operation name of each console form that makes a change. For a form
/// with several actions, this is the default operation.
pub fn forms() -> impl Iterator<Item = (&'static str, &'static str)> {
    FEATURES.iter().flat_map(|feature| feature.forms).map(|form| (form.path, form.operation.name))
}

/// Returns the method, the path, the submitted action and the operation of each page, each form, and each action that
/// selects another operation of its form. The action is empty for the default operation.
pub fn routes() -> Vec<(&'static str, &'static str, &'static str, &'static operations::Operation)> {
    let mut routes = Vec::new();
    for feature in FEATURES {
        routes.extend(feature.pages.iter().map(|page| ("GET", page.path, "", page.operation)));
        for form in feature.forms {
            routes.push(("POST", form.path, "", form.operation));
            routes.extend(
                form.actions.iter().map(|(action, operation)| ("POST", form.path, *action, *operation)),
            );
        }
    }
    routes
}

use crate::app::App;
use crate::feature::Feature;
use auth::{secrets, sign_in};
use elpis_access::{Access, Permission, Preset};
use elpis_node_api::NodeApiError;
use elpis_tls::{CertResolver, custom_cert};
use features::FEATURES;
use futures_util::future::join_all;
use http::{router, serve};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio::sync::watch;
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
    /// The listen address for plain HTTP, which is redirected to TLS; `None` disables it.
    pub redirect_listen: Option<SocketAddr>,
    /// The port for SQL clients, at the IP address of `listen`. It is open only while SQL access is enabled.
    pub sql_port: u16,
    /// The API requests per second that each user and each token may send over TLS; 0 = unlimited.
    pub api_rate_limit: u32,
    /// Whether each request over TLS is logged.
    pub has_access_log: bool,
    /// File with the initial administrator password. It is read, or generated if missing, while no user
    /// exists.
    pub admin_password: PathBuf,
    /// Whether the initial password counts as chosen by a user. Otherwise it must be changed at the first
    /// sign-in.
    pub admin_password_is_chosen: bool,
    /// Certificate chain and key files (PEM) to use instead of the self-signed certificate, which is
    /// generated once.
    pub certificate: Option<(PathBuf, PathBuf)>,
    /// Directory of the custom certificate that an operator installs through the console or the API.
    pub custom_cert_dir: PathBuf,
    /// The directory into which uploaded plugins are mirrored for the plugin server.
    pub plugin_dir: PathBuf,
    /// The default URL from which update images are downloaded.
    pub update_url: Option<String>,
    /// Path of the read-only socket for local viewers, in a directory that they can access; `None` disables
    /// it.
    pub viewer_socket: Option<PathBuf>,
    /// Whether this node has a status screen, at which an emergency login is possible.
    pub has_screen: bool,
    /// The plugin server's socket, for test runs; by default next to the node daemon's.
    pub plugin_socket: Option<PathBuf>,
    /// The remote gateway's socket; by default `remote-gateway.sock` next to the node daemon's.
    pub gateway_socket: Option<PathBuf>,
    /// The directory of alert commands, which the console lists.
    pub commands: PathBuf,
    /// The directory of the agent packages that the console serves.
    pub agent_packages: PathBuf,
    /// Text to show at the top of every page.
    pub notice: Option<String>,
}

impl ConsoleConfig {
    /// The default of [`ConsoleConfig::api_rate_limit`].
    pub const DEFAULT_API_RATE_LIMIT: u32 = 100;
    /// The default of [`ConsoleConfig::sql_port`].
    pub const DEFAULT_SQL_PORT: u16 = 7949;

    /// Returns the default configuration for a node with the given socket and data directory.
    pub fn new(socket: PathBuf, data: PathBuf) -> ConsoleConfig {
        ConsoleConfig {
            socket,
            listen: SocketAddr::from(([0, 0, 0, 0], 443)),
            redirect_listen: None,
            sql_port: ConsoleConfig::DEFAULT_SQL_PORT,
            api_rate_limit: ConsoleConfig::DEFAULT_API_RATE_LIMIT,
            has_access_log: true,
            admin_password: data.join("admin.password"),
            admin_password_is_chosen: false,
            certificate: None,
            custom_cert_dir: data.join("certificate"),
            plugin_dir: data.join(elpis_monitor::plugin::DIRECTORY),
            update_url: None,
            viewer_socket: None,
            has_screen: false,
            notice: None,
            plugin_socket: None,
            gateway_socket: None,
            commands: PathBuf::from("/etc/elpis/commands"),
            agent_packages: PathBuf::from("/usr/share/elpis/agent"),
            data,
        }
    }
}

/// An error that stops the console.
#[derive(Debug, thiserror::Error)]
pub enum ConsoleError {
    /// The link to the node daemon failed.
    #[error(transparent)]
    Link(#[from] NodeApiError),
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

fn file_error(path: &Path) -> impl FnOnce(std::io::Error) -> ConsoleError {
    let what = path.display().to_string();
    move |source| ConsoleError::File { what, source }
}

/// Registers with the node daemon and serves requests until `stop` is cancelled.
///
/// # Errors
/// If startup fails, or with [`NodeApiError::Superseded`] if another process registers as this node's console.
pub async fn run(config: ConsoleConfig, stop: CancellationToken) -> Result<(), ConsoleError> {
    run_with(FEATURES, config, stop).await
}

/// Serves these features until `stop` is cancelled.
async fn run_with(
    features: &'static [&'static Feature],
    config: ConsoleConfig,
    stop: CancellationToken,
) -> Result<(), ConsoleError> {
    let Some(connected) = stop.run_until_cancelled(link_thread::connect(config.socket.clone())).await else {
        return Ok(());
    };
    let (link, _link_thread) = connected?;
    let shutdown = stop.child_token();
    let (certificate, key) = match &config.certificate {
        Some(paths) => paths.clone(),
        None => {
            let self_signed = (config.data.join("console.crt"), config.data.join("console.key"));
            elpis_tls::ensure_self_signed(
                &self_signed.0,
                &self_signed.1,
                &link.welcome().name,
                config.listen.ip(),
            )
            .map_err(file_error(&self_signed.0))?;
            self_signed
        }
    };
    let tls_error = |error: elpis_tls::TlsError| file_error(&certificate)(std::io::Error::other(error));
    let cert_resolver =
        CertResolver::open(&certificate, &key, Some(config.custom_cert_dir.join(custom_cert::FILE_NAME)))
            .map_err(tls_error)?;
    let (tls_sender, tls_config) =
        watch::channel(Arc::new(cert_resolver.server_config(None, &[b"http/1.1"]).map_err(tls_error)?));
    let token = config.data.join("metrics.token");
    let (token, _) = secrets::read_or_create(&token, secrets::random_hex).map_err(file_error(&token))?;
    let (db, system_db) = auth::Db::new(link.lease_guard());
    let app = Arc::new(App::new(
        features,
        link.clone(),
        db,
        &config,
        token,
        cert_resolver.clone(),
        shutdown.clone(),
    ));
    let origin = if config.admin_password_is_chosen {
        sign_in::PasswordOrigin::Chosen
    } else {
        sign_in::PasswordOrigin::Generated
    };
    let listen_error = |what: String| move |source| ConsoleError::Listen { what, source };
    let closed = !serve::has_console_role(&link, &link.map().borrow());
    let port = match closed {
        true => None,
        false => {
            Some(TcpListener::bind(config.listen).await.map_err(listen_error(config.listen.to_string()))?)
        }
    };
    let path = config.data.join("run/api.sock");
    let local = serve::bind_socket(&path).map_err(listen_error(path.display().to_string()))?;
    let viewer_socket = match &config.viewer_socket {
        Some(path) => Some(serve::bind_socket(path).map_err(listen_error(path.display().to_string()))?),
        None => None,
    };
    tracing::info!(socket = %path.display(), listen = %config.listen, certificate = cert_resolver.info().0.sha256, "console is ready");
    let local_router = router::local(app.clone());
    let database_tasks = Box::pin(async {
        let db = system_db.await;
        tokio::join!(
            Box::pin(tasks::run(&app, &db, &config)),
            sign_in::bootstrap_admin(&app, &config.admin_password, origin),
            auth::api_tokens::track_usage(&app),
            auth::enrollment::copy_endpoint_certificate(&app, auth::agent_authority::generate_authority),
            auth::menu_links::follow(&app),
            auth::providers::recheck_directories(&app),
            auth::providers::request_client_certificates(&app, tls_sender),
            auth::read_only::follow(&app),
            join_all(features.iter().filter_map(|feature| Some(feature.task?(&app, &db.store)))),
        );
    });
    let work = Box::pin(async {
        tokio::join!(
            app.db.clone().follow(link.clone(), shutdown.clone()),
            cert_resolver.watch(shutdown.clone()),
            serve::local(
                Some(local),
                Access::in_all_groups(&Permission::GRANTABLE),
                local_router.clone(),
                shutdown.clone()
            ),
            serve::local(
                viewer_socket,
                Access::of_preset(Preset::Viewer),
                local_router.clone(),
                shutdown.clone()
            ),
            http::redirect::serve(&app, config.redirect_listen, config.listen.port()),
            http::access_log::report_omitted(&app),
            health::monitor(&app),
            join_all(features.iter().filter_map(|feature| Some(feature.supervisor?(&app)))),
            shutdown.run_until_cancelled(tasks::report_certificate_expiry(&app)),
            shutdown.run_until_cancelled(database_tasks),
            serve::tls_by_role(
                &link,
                (port, config.listen),
                tls_config,
                router::web(app.clone()),
                shutdown.clone()
            ),
        );
    });
    tokio::select! {
        () = work => Ok(()),
        () = link.superseded() => {
            shutdown.cancel();
            Err(NodeApiError::Superseded("another process registered as this node's console".into()).into())
        }
    }
}
