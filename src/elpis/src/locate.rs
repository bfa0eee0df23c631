//! Locates the cluster that a command applies to, and sends requests to its nodes through their local
//! sockets.

use crate::cli::Scope;
use crate::dev::layout::Layout;
use crate::dev::process::{self, Condition};
use anyhow::{Context, Result, bail, ensure};
use elpis_node_api::{LinkError, Method};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Directory with the sockets of the node installed on this machine.
const SYSTEM: &str = "/run/elpis";
/// API socket for users with read-only access.
const READERS: &str = "/run/elpis-read/api.sock";
/// Default directory of a development cluster, relative to the working directory.
pub(crate) const HERE: &str = ".elpis-dev";
/// Timeout for a read request, after which the next node is tried.
const QUESTION: Duration = Duration::from_secs(3);
/// Timeout for a write request, which may wait for a Raft commit or a database transaction.
const ORDER: Duration = Duration::from_secs(35);
/// Timeout for applying a configuration file. A large one takes many transactions.
const APPLY_CONFIG: Duration = Duration::from_secs(600);
/// How long a write request waits for a master. An election takes a second or two, or longer on a loaded
/// machine.
const ELECTION: Duration = Duration::from_secs(10);
const ASK_AGAIN: Duration = Duration::from_millis(500);

/// The socket of a node that a request is sent to.
#[derive(Clone, Copy)]
enum Door {
    Node,
    Api,
}

/// Outcome of trying every node once.
enum Asked {
    Answer(Value),
    /// The request had no effect, and a node reported that it is temporarily unavailable, as during an
    /// election.
    NotNow(String),
    Nobody(String),
}

/// A node on this machine, with its socket paths.
#[derive(Debug)]
pub(crate) struct Place {
    pub(crate) name: String,
    pub(crate) node_socket: PathBuf,
    pub(crate) api_socket: PathBuf,
    /// The node's data directory, if known.
    pub(crate) folder: Option<PathBuf>,
}

/// Client for a cluster, optionally restricted to one of its nodes.
#[derive(Debug)]
pub(crate) struct Cluster {
    /// Layout of the development cluster, or `None` for the node installed on this machine.
    dev: Option<Layout>,
    on: Option<String>,
    /// Whether requests use the read-only socket, which rejects all changes.
    read_only: bool,
}

/// Returns whether the current user lacks permission to access `path`.
fn is_closed(path: &Path) -> bool {
    path.try_exists().is_err_and(|error| error.kind() == std::io::ErrorKind::PermissionDenied)
}

impl Cluster {
    /// Locates the cluster, in this order: `--dir` or `ELPIS_DEV_DIR`, the node installed on this machine,
    /// the development cluster in the working directory.
    pub(crate) fn find(scope: &Scope) -> Result<Cluster> {
        let dev = match &scope.dir {
            Some(dir) => Some(Layout::open(dir)?),
            None if Path::new(SYSTEM).join("node.sock").exists() => None,
            None if Path::new(READERS).exists() => None,
            None if Path::new(HERE).join("ports.json").exists() => Some(Layout::open(Path::new(HERE))?),
            None if is_closed(&Path::new(SYSTEM).join("node.sock")) => {
                bail!(
                    "permission denied for the node on this machine: run the command as root (sudo), \
                     or join the elpis-readers group for read-only access"
                )
            }
            None => bail!(
                "no cluster found: no node is running on this machine ({SYSTEM}/node.sock does not \
                 exist); for a development cluster, specify its directory with --dir or ELPIS_DEV_DIR"
            ),
        };
        if let (Some(on), Some(layout)) = (&scope.on, &dev) {
            let nodes = layout.ports()?.nodes;
            let names: Vec<&str> = nodes.iter().map(|n| n.name.as_str()).collect();
            ensure!(
                names.contains(&on.as_str()),
                "node {on} does not exist in {}; available nodes: {}",
                layout.dir.display(),
                names.join(", ")
            );
        }
        ensure!(
            scope.on.is_none() || dev.is_some(),
            "--on selects a node of a development cluster; add --dir"
        );
        let is_reader = dev.is_none() && is_closed(&Path::new(SYSTEM).join("node.sock"));
        Ok(Cluster { dev, on: scope.on.clone(), read_only: scope.read_only || is_reader })
    }

    /// Returns a client for the node installed on this machine, which need not be running yet.
    pub(crate) fn of_machine() -> Cluster {
        Cluster { dev: None, on: None, read_only: false }
    }

    /// Returns a client for a development cluster that is known to exist.
    pub(crate) fn of(layout: Layout, on: Option<String>) -> Cluster {
        Cluster { dev: Some(layout), on, read_only: false }
    }

    /// Restricts the client to one node.
    pub(crate) fn only(self, node: &str) -> Cluster {
        let on = self.dev.is_some().then(|| node.to_owned());
        Cluster { on, ..self }
    }

    /// Returns whether this client is for the node installed on this machine rather than a development
    /// cluster.
    pub(crate) fn is_of_machine(&self) -> bool {
        self.dev.is_none()
    }

    /// Returns whether a node-specific command still needs `--on`, because a development cluster has several
    /// nodes on this machine.
    pub(crate) fn is_ambiguous(&self) -> bool {
        self.dev.is_some() && self.on.is_none()
    }

    /// Sends a request to the first node daemon that responds.
    pub(crate) async fn node(&self, method: Method, path: &str, body: Option<&Value>) -> Result<Value> {
        self.ask(Door::Node, method, path, body).await
    }

    /// Sends a request to the API of the first node that responds.
    pub(crate) async fn api(&self, method: Method, path: &str, body: Option<&Value>) -> Result<Value> {
        self.ask(Door::Api, method, path, body).await
    }

    /// Sends a request. Write requests are retried while the nodes report that there is no master, but read
    /// requests are not.
    async fn ask(&self, door: Door, method: Method, path: &str, body: Option<&Value>) -> Result<Value> {
        let begin = Instant::now();
        loop {
            let failures = match self.ask_each(door, &method, path, body).await? {
                Asked::Answer(answer) => return Ok(answer),
                Asked::NotNow(_) if method != Method::GET && begin.elapsed() < ELECTION => {
                    tokio::time::sleep(ASK_AGAIN).await;
                    continue;
                }
                Asked::NotNow(failures) | Asked::Nobody(failures) => failures,
            };
            match (&self.dev, door) {
                (Some(layout), _) => {
                    bail!(
                        "no node is responding ({failures}); see `elpis dev status --dir {}`",
                        layout.dir.display()
                    )
                }
                (None, Door::Node) => {
                    bail!("the node daemon is not responding ({failures}); see `systemctl status elpis-node`")
                }
                (None, Door::Api) => {
                    bail!("the console is not responding ({failures}); see `systemctl status elpis-console`")
                }
            }
        }
    }

    /// Tries each node in turn until one responds.
    async fn ask_each(&self, door: Door, method: &Method, path: &str, body: Option<&Value>) -> Result<Asked> {
        let mut failures = Vec::new();
        let mut not_now = false;
        for (name, socket) in self.sockets(door)? {
            let is_quick = *method == Method::GET && !path.starts_with("/api/v1/config");
            let config = body.filter(|_| path == "/api/v1/config");
            let limit = if is_quick { QUESTION } else { config.map_or(ORDER, |_| APPLY_CONFIG) };
            let asked = async {
                match config {
                    Some(config) => elpis_node_api::long_post::<Value>(&socket, path, config, limit).await,
                    None => elpis_node_api::request::<Value>(&socket, method.clone(), path, body).await,
                }
            };
            let failure = match tokio::time::timeout(limit, asked).await {
                Ok(Ok(answer)) => return Ok(Asked::Answer(answer)),
                Ok(Err(LinkError::Connect { source, .. })) => source.to_string(),
                Ok(Err(LinkError::Refused { status: 503, error })) => {
                    not_now = true;
                    error
                }
                Ok(Err(LinkError::Refused { error, .. } | LinkError::Superseded(error))) => bail!("{error}"),
                Ok(Err(e)) if *method == Method::GET => e.to_string(),
                Ok(Err(e)) => {
                    bail!("{name}: {e}; check whether the command took effect before you repeat it")
                }
                Err(_) if *method == Method::GET => format!("no response within {} s", limit.as_secs()),
                Err(_) => bail!(
                    "{name} did not respond within {} s; check whether the command took effect before \
                     you repeat it",
                    limit.as_secs()
                ),
            };
            failures.push(format!("{name}: {failure}"));
        }
        let failures = failures.join("; ");
        Ok(if not_now { Asked::NotNow(failures) } else { Asked::Nobody(failures) })
    }

    /// Returns the layout if this is a development cluster.
    pub(crate) fn layout(&self) -> Option<&Layout> {
        self.dev.as_ref()
    }

    /// Returns the nodes on this machine, whether or not they are running.
    pub(crate) fn places(&self) -> Result<Vec<Place>> {
        let Some(layout) = &self.dev else {
            let socket = |name: &str| Path::new(SYSTEM).join(name);
            let (node_socket, api_socket) = (socket("node.sock"), socket("api.sock"));
            return Ok(vec![Place { name: "this-node".into(), node_socket, api_socket, folder: None }]);
        };
        let place = |name: String| Place {
            node_socket: layout.node_socket(&name),
            api_socket: layout.api_socket(&name),
            folder: Some(layout.node(&name)),
            name,
        };
        Ok(layout.ports()?.nodes.into_iter().map(|node| place(node.name)).collect())
    }

    fn sockets(&self, door: Door) -> Result<Vec<(String, PathBuf)>> {
        let Some(layout) = &self.dev else {
            let (name, path) = match door {
                _ if self.read_only => ("api.sock", PathBuf::from(READERS)),
                Door::Node => ("node.sock", Path::new(SYSTEM).join("node.sock")),
                Door::Api => ("api.sock", Path::new(SYSTEM).join("api.sock")),
            };
            return Ok(vec![(name.to_owned(), path)]);
        };
        let names = match &self.on {
            Some(node) => vec![node.clone()],
            None => layout
                .ports()
                .context("the development cluster's directory is incomplete")?
                .nodes
                .into_iter()
                .map(|n| n.name)
                .collect(),
        };
        let mut sockets = Vec::new();
        for name in names {
            let (process, socket) = match door {
                _ if self.read_only => ("console", layout.readers_socket(&name)),
                Door::Node => ("node", layout.node_socket(&name)),
                Door::Api => ("console", layout.api_socket(&name)),
            };
            // A paused process accepts the connection but never responds.
            let found = process::find(&layout.pid_file(&name, process), &layout.node(&name));
            if self.on.is_some() || !matches!(found, Some(p) if p.condition == Condition::Paused) {
                sockets.push((name, socket));
            }
        }
        Ok(sockets)
    }
}
