//! The options of the console process.

use std::net::SocketAddr;
use std::path::PathBuf;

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
    /// The address of the status listener; `None` = port 7950 at the IP address of `listen`.
    pub status_listen: Option<SocketAddr>,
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
    /// The directory into which uploaded alert commands are mirrored for the command runner.
    pub uploaded_commands: PathBuf,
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

    /// Returns the address of the listener that serves nothing but status pages.
    pub fn status_address(&self) -> SocketAddr {
        self.status_listen.unwrap_or(SocketAddr::new(self.listen.ip(), 7950))
    }

    /// Returns the default configuration for a node with the given socket and data directory.
    pub fn new(socket: PathBuf, data: PathBuf) -> ConsoleConfig {
        ConsoleConfig {
            socket,
            listen: SocketAddr::from(([0, 0, 0, 0], 443)),
            redirect_listen: None,
            sql_port: ConsoleConfig::DEFAULT_SQL_PORT,
            status_listen: None,
            api_rate_limit: ConsoleConfig::DEFAULT_API_RATE_LIMIT,
            has_access_log: true,
            admin_password: data.join("admin.password"),
            admin_password_is_chosen: false,
            certificate: None,
            custom_cert_dir: data.join("certificate"),
            plugin_dir: data.join(elpis_monitor::plugin::DIRECTORY),
            uploaded_commands: data.join(elpis_monitor::plugin::COMMAND_DIRECTORY),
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
