//! Options of the daemons.

use clap::{Args, ValueEnum};
use elpis_appliance::boot_config::LogServer;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

/// Timing profile: how quickly a node failure is detected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Profile {
    /// The fastest suitable profile, measured before the cluster is created
    Auto,
    /// One site, machines that do not stall; leases last 1.5 s
    Lan,
    /// Machines that stall occasionally; leases last 2.5 s
    Safe,
    /// Two sites, or machines that stall often; leases last 4 s
    Metro,
}

impl Profile {
    /// Returns the selected profile, or `None` if it has to be measured.
    pub(crate) fn selected(self) -> Option<elpis_cluster::profile::Profile> {
        use elpis_cluster::profile::Profile as Named;
        match self {
            Profile::Auto => None,
            Profile::Lan => Some(Named::Lan),
            Profile::Safe => Some(Named::Safe),
            Profile::Metro => Some(Named::Metro),
        }
    }
}

#[derive(Args, Debug)]
pub(crate) struct NodeDaemon {
    /// Data directory of this node: key, Raft log, spool and sockets
    #[arg(long, value_name = "DIR")]
    pub(crate) data: PathBuf,
    /// Name of this node
    #[arg(long)]
    pub(crate) name: String,
    /// Address to listen on for the other nodes (mTLS)
    #[arg(long, value_name = "IP:PORT")]
    pub(crate) listen: SocketAddr,
    /// Address at which the other nodes reach this one, if it differs from --listen
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) advertise: Option<String>,
    /// Inform the other nodes when this machine's IP address changes
    #[arg(long)]
    pub(crate) follow_address: bool,
    /// Advertised address of this node's spool port
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) spool_address: String,
    /// Advertised address of this node's console
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) console_address: String,
    /// Advertised address of this node's database proxy; without it, this node has no database replica
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) gate_address: Option<String>,
    /// Memory for the buffer pool of this node's database, in MiB; by default a quarter of the machine's memory
    #[arg(long, value_name = "MIB", value_parser = clap::value_parser!(u32).range(32..))]
    pub(crate) database_memory: Option<u32>,
    /// Maximum rate at which another node may copy this node's database, in MiB per second
    #[arg(long, value_name = "MIB", default_value_t = 30, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) database_copy_rate: u32,
    /// Size of the reserve file that is deleted when the database's disk is full, in MiB; 0 means none.
    /// By default 256, or less on a disk below 5 GiB
    #[arg(long, value_name = "MIB", value_parser = clap::value_parser!(u32).range(..=65_536))]
    pub(crate) database_reserve: Option<u32>,
    /// Allow this node to hold virtual IPs; requires `elpis address-keeper`
    #[arg(long)]
    pub(crate) virtual_addresses: bool,
    /// Allow the cluster to update this appliance. Requests are written to DIR, for `elpis appliance obey`
    #[arg(long, value_name = "DIR")]
    pub(crate) update_orders: Option<PathBuf>,
    /// Timing profile for a cluster that this node creates. A joining node uses the cluster's profile; change
    /// that with `elpis cluster profile`
    #[arg(long, value_enum, default_value_t = Profile::Lan)]
    pub(crate) profile: Profile,
    /// Each service runs as a dedicated user, elpis-ROLE. The socket then accepts a service only in its own
    /// role, and administrative requests only from the console, this user and root
    #[arg(long)]
    pub(crate) own_users: bool,
    /// Services to run on this node; by default all
    #[arg(long, value_delimiter = ',', value_name = "ROLES")]
    pub(crate) roles: Vec<String>,
}

/// The paths through which a service finds its node.
#[derive(Args, Debug)]
pub(crate) struct NodePaths {
    /// The node daemon's socket, node.sock
    #[arg(long, value_name = "PATH")]
    pub(crate) socket: PathBuf,
    /// Data directory of this node
    #[arg(long, value_name = "DIR")]
    pub(crate) data: PathBuf,
}

#[derive(Args, Debug)]
pub(crate) struct TentacleServerOptions {
    #[command(flatten)]
    pub(crate) paths: NodePaths,
    /// Address to listen on for agents
    #[arg(long, value_name = "IP:PORT")]
    pub(crate) listen: SocketAddr,
    /// Address to listen on for spool replication from other nodes (mTLS)
    #[arg(long, value_name = "IP:PORT")]
    pub(crate) spool_listen: SocketAddr,
    /// Offer TLS to agents, with a self-signed certificate that is generated once (tentacle.crt)
    #[arg(long)]
    pub(crate) tls: bool,
    /// Directory for that certificate, its key and the audit log; by default the data directory
    #[arg(long, value_name = "DIR")]
    pub(crate) certificates: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) custom_certificate: CustomCertificate,
    /// File with the password that agents must send (`server_pwd`); by default tentacle.password in the data
    /// directory, if it exists. Use TLS to protect the password in transit
    #[arg(long, value_name = "FILE")]
    pub(crate) password_file: Option<PathBuf>,
    /// Directory with this node's key, node.key; by default the data directory
    #[arg(long, value_name = "DIR")]
    pub(crate) keys: Option<PathBuf>,
    /// Networks whose agents may connect without TLS; loopback is always allowed
    #[arg(long, value_name = "IP/BITS", value_delimiter = ',', value_parser = network)]
    pub(crate) plain_from: Vec<(IpAddr, u8)>,
    /// Directory from which to take reports that arrive by other means, such as SSH or FTP
    #[arg(long, value_name = "DIR")]
    pub(crate) intake_folder: Option<PathBuf>,
}

#[derive(Args, Debug)]
pub(crate) struct CustomCertificate {
    /// Directory of the custom certificate that replaces the self-signed one; by default `certificate` in the
    /// data directory
    #[arg(long = "given-certificate", value_name = "DIR")]
    pub(crate) directory: Option<PathBuf>,
}

impl CustomCertificate {
    pub(crate) fn certificate(&self, data: &Path) -> PathBuf {
        let folder = self.directory.clone().unwrap_or_else(|| data.join("certificate"));
        folder.join(elpis_tls::custom_cert::FILE_NAME)
    }
}

#[derive(Args, Debug)]
pub(crate) struct DatabaseProxyOptions {
    #[command(flatten)]
    pub(crate) paths: NodePaths,
    /// Address to listen on for the database proxies of other nodes (mTLS)
    #[arg(long, value_name = "IP:PORT")]
    pub(crate) listen: SocketAddr,
    /// Directory with this node's key, node.key; by default the data directory
    #[arg(long, value_name = "DIR")]
    pub(crate) keys: Option<PathBuf>,
}

#[derive(Args, Debug)]
pub(crate) struct VipManagerOptions {
    /// The node daemon's socket, node.sock
    #[arg(long, value_name = "PATH")]
    pub(crate) socket: PathBuf,
}

#[derive(Args, Debug)]
pub(crate) struct TrapServerOptions {
    /// The worker's socket: traps/intake.sock in the directory of node.sock
    #[arg(long, value_name = "PATH")]
    pub(crate) worker_socket: PathBuf,
    /// Directory for traps that cannot be stored in the database yet
    #[arg(long, value_name = "DIR")]
    pub(crate) data: PathBuf,
    /// UDP address to listen on. The default is every IPv4 and IPv6 address
    #[arg(long, value_name = "ADDRESS", default_value = "[::]:162")]
    pub(crate) listen: SocketAddr,
}

#[derive(Args, Debug)]
pub(crate) struct PollerOptions {
    /// A console of the cluster. The poller learns the other nodes' addresses; repeat this if it reaches them by others
    #[arg(long, value_name = "HOST:PORT", required = true, value_parser = parse_server)]
    pub(crate) server: Vec<String>,
    /// File with the site's token ("-" for standard input). It is needed only until the poller has enrolled
    #[arg(long, value_name = "FILE")]
    pub(crate) enroll_token_file: Option<PathBuf>,
    /// Directory for the poller's key, its checks and their buffered results
    #[arg(long, value_name = "DIR")]
    pub(crate) data: PathBuf,
    /// Name to enroll with. The default is the host name
    #[arg(long)]
    pub(crate) name: Option<String>,
    /// Maximum size of the buffered results, in MiB. Beyond it, the oldest are discarded
    #[arg(long, value_name = "MIB", default_value_t = 1024, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) buffer_size: u32,
    /// Run plugin and WMI checks through the plugin server at this socket. Without it, they are refused
    #[arg(long, value_name = "PATH")]
    pub(crate) plugin_socket: Option<PathBuf>,
    /// Receive the site's SNMP traps on this UDP address, such as 0.0.0.0:162
    #[arg(long, value_name = "ADDRESS:PORT")]
    pub(crate) trap_listen: Option<std::net::SocketAddr>,
    /// Receive the reports of the site's software agents on this TCP address, such as 0.0.0.0:41121
    #[arg(long, value_name = "ADDRESS:PORT")]
    pub(crate) tentacle_listen: Option<std::net::SocketAddr>,
    /// File with the password that those agents must send
    #[arg(long, value_name = "FILE", requires = "tentacle_listen")]
    pub(crate) tentacle_password_file: Option<PathBuf>,
    /// Accept reports only from these networks
    #[arg(long, value_name = "IP/BITS", value_delimiter = ',', value_parser = network, requires = "tentacle_listen")]
    pub(crate) tentacle_from: Vec<(IpAddr, u8)>,
    /// Keep this file current, as JSON: "Ok" with the node's address while the poller is connected, or else "Err" with the reason
    #[arg(long, value_name = "FILE")]
    pub(crate) status_file: Option<PathBuf>,
    /// Let the cluster's SSH, Telnet and VNC sessions reach the site's devices
    #[arg(long)]
    pub(crate) remote_sessions: bool,
    /// Accept updates from the cluster that are signed with the public key in this file
    #[arg(long, value_name = "FILE")]
    pub(crate) update_key: Option<PathBuf>,
}

/// Parses a console's address, also as a URL, into `HOST:PORT`.
fn parse_server(input: &str) -> Result<String, String> {
    let address = input.trim().trim_start_matches("https://").trim_end_matches('/');
    let (host, port) = elpis_monitor::check::definition::parse_host_port(address)
        .map_err(|_| "enter a host name or IP address, optionally followed by :PORT")?;
    let port = port.unwrap_or(443);
    Ok(if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") })
}

#[derive(Args, Debug)]
pub(crate) struct RemoteGatewayOptions {
    /// Socket to listen on without systemd, which otherwise passes one as standard input. Only the current user can
    /// open it
    #[arg(long, value_name = "PATH")]
    pub(crate) socket: Option<PathBuf>,
}

#[derive(Args, Debug)]
pub(crate) struct WorkerOptions {
    /// The node daemon's socket, node.sock
    #[arg(long, value_name = "PATH")]
    pub(crate) socket: PathBuf,
    /// Socket through which systemd runs alert commands, each as a separate user (elpis-command.socket)
    #[arg(long, value_name = "PATH")]
    pub(crate) command_socket: Option<PathBuf>,
    /// Directory of alert commands to run as the current user, for development
    #[arg(long, value_name = "DIR", conflicts_with = "command_socket")]
    pub(crate) commands: Option<PathBuf>,
    /// Directory in which the console stores uploaded alert commands, for development
    #[arg(long, value_name = "DIR", requires = "commands")]
    pub(crate) uploaded_commands: Option<PathBuf>,
}

#[derive(Args, Debug)]
pub(crate) struct PluginServerOptions {
    /// Directory in which the console stores uploaded plugins
    #[arg(long, value_name = "DIR")]
    pub(crate) plugins: PathBuf,
    /// Socket to listen on without systemd, for development. Plugins then run as the current user, without a sandbox
    #[arg(long, value_name = "PATH")]
    pub(crate) socket: Option<PathBuf>,
}

#[derive(Args, Debug)]
pub(crate) struct RunCommandOptions {
    /// Directory of alert commands
    #[arg(long, value_name = "DIR")]
    pub(crate) folder: PathBuf,
    /// Directory in which the console stores uploaded alert commands
    #[arg(long, value_name = "DIR", default_value = "/var/lib/elpis/uploaded-commands")]
    pub(crate) uploaded_commands: Option<PathBuf>,
    /// Users who may request a command, in addition to root and the current user
    #[arg(long, value_delimiter = ',', value_name = "NAMES")]
    pub(crate) users: Vec<String>,
    /// Timeout after which a command is killed
    #[arg(long, value_name = "DURATION", default_value_t = 30, value_parser = crate::commands::io::time::seconds_in(1..=3_600))]
    pub(crate) limit: u32,
}

#[derive(Args, Debug)]
pub(crate) struct LogForwarderOptions {
    /// Syslog server; the standard port is 6514. With a SHA-256 fingerprint (hex), the server must present
    /// exactly that certificate. Without one, its certificate must be valid for the host and signed by a CA
    /// that this machine trusts
    #[arg(long, value_name = "HOST:PORT[,SHA256]")]
    pub(crate) to: LogServer,
    /// Directory in which the journal cursor is saved
    #[arg(long, value_name = "DIR")]
    pub(crate) data: PathBuf,
    /// File to which the error is written while forwarding fails
    #[arg(long, value_name = "PATH")]
    pub(crate) trouble: PathBuf,
}

#[derive(Args, Debug)]
pub(crate) struct DataServerOptions {
    #[command(flatten)]
    pub(crate) paths: NodePaths,
    /// Do not record individual check runs, to benchmark the cost of the run history
    #[arg(long, hide = true)]
    pub(crate) no_run_list: bool,
}

#[derive(Args, Debug)]
pub(crate) struct NetworkServerOptions {
    /// The node daemon's socket, node.sock
    #[arg(long, value_name = "PATH")]
    pub(crate) socket: PathBuf,
    /// The plugin server's socket; by default plug.sock next to node.sock
    #[arg(long, value_name = "PATH")]
    pub(crate) plugin_socket: Option<PathBuf>,
    /// Ignored: the data server records the run history and has the same option
    #[arg(long, hide = true)]
    pub(crate) no_run_list: bool,
}

#[derive(Args, Debug)]
pub(crate) struct ConsoleOptions {
    #[command(flatten)]
    pub(crate) paths: NodePaths,
    /// Address to listen on for browsers and API clients (TLS)
    #[arg(long, value_name = "IP:PORT")]
    pub(crate) listen: SocketAddr,
    /// Directory in which uploaded plugins are stored for the plugin server; by default `plugins` in the data directory
    #[arg(long, value_name = "DIR")]
    pub(crate) plugins: Option<PathBuf>,
    /// The plugin server's socket; by default plug.sock next to node.sock
    #[arg(long, value_name = "PATH")]
    pub(crate) plugin_socket: Option<PathBuf>,
    /// The remote gateway's socket; by default remote-gateway.sock next to node.sock
    #[arg(long, value_name = "PATH")]
    pub(crate) gateway_socket: Option<PathBuf>,
    /// Address on which to redirect plain HTTP to TLS, such as 0.0.0.0:80
    #[arg(long, value_name = "IP:PORT", env = "ELPIS_REDIRECT_LISTEN")]
    pub(crate) redirect_listen: Option<SocketAddr>,
    /// Port for read-only SQL clients, at the IP address of --listen. It is open only while SQL access is enabled
    #[arg(long, value_name = "PORT", env = "ELPIS_SQL_PORT", default_value_t = elpis_console::ConsoleConfig::DEFAULT_SQL_PORT)]
    pub(crate) sql_port: u16,
    /// Address that serves nothing but status pages, over TLS; by default port 7950 at the IP address of --listen. It is
    /// open only while a page has the setting `listener`
    #[arg(long, value_name = "IP:PORT", env = "ELPIS_STATUS_LISTEN")]
    pub(crate) status_listen: Option<SocketAddr>,
    /// API requests per second that each user and each token may send; 0 = unlimited
    #[arg(long, value_name = "N", env = "ELPIS_API_RATE_LIMIT", default_value_t = elpis_console::ConsoleConfig::DEFAULT_API_RATE_LIMIT)]
    pub(crate) api_rate_limit: u32,
    /// Do not log each request
    #[arg(long, env = "ELPIS_NO_ACCESS_LOG", value_parser = clap::builder::BoolishValueParser::new())]
    pub(crate) no_access_log: bool,
    /// File with the initial administrator password; created if missing. By default admin.password in the
    /// data directory, in which case the password must be changed at the first sign-in
    #[arg(long, value_name = "PATH")]
    pub(crate) admin_password: Option<PathBuf>,
    /// Certificate chain (PEM); by default a self-signed certificate that is generated once
    #[arg(long, value_name = "PATH", requires = "certificate_key")]
    pub(crate) certificate: Option<PathBuf>,
    /// Private key of the certificate (PEM)
    #[arg(long, value_name = "PATH", requires = "certificate")]
    pub(crate) certificate_key: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) custom_certificate: CustomCertificate,
    /// Default URL from which update images are downloaded
    #[arg(long, value_name = "URL")]
    pub(crate) updates: Option<String>,
    /// Directory of the alert commands that the console lists; by default /etc/elpis/commands
    #[arg(long, value_name = "DIR")]
    pub(crate) commands: Option<PathBuf>,
    /// Directory in which the console stores uploaded alert commands; by default in the data directory
    #[arg(long, value_name = "DIR")]
    pub(crate) uploaded_commands: Option<PathBuf>,
    /// Directory of the agent packages that the console serves; by default /usr/share/elpis/agent
    #[arg(long, value_name = "DIR")]
    pub(crate) agent_packages: Option<PathBuf>,
    /// Read-only API socket; every local user who can open it is a viewer
    #[arg(long, value_name = "PATH")]
    pub(crate) readers: Option<PathBuf>,
    /// This machine is an appliance with a status screen, so offer emergency login codes
    #[arg(long)]
    pub(crate) has_screen: bool,
    /// Text to show at the top of every page, for example to mark a test system
    #[arg(long, value_name = "TEXT")]
    pub(crate) notice: Option<String>,
}

fn network(text: &str) -> Result<(IpAddr, u8), String> {
    let wrong = || format!("{text}: expected a network in CIDR notation, such as 10.0.0.0/8");
    elpis_appliance::boot_config::parse_network(text).ok_or_else(wrong)
}
