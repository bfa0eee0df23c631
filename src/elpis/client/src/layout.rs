//! Directory layout and port assignments of a development cluster.
//!
//! `D/ports.json` lists the nodes and their ports. `D/mariadb/` holds the database of `--one-database`.
//! `D/nK/` is a node's data directory, with `run/*.pid`, `run/*.sock` and `log/*.log`. `D/nK/down` marks a
//! node that must not run, and `D/nK/member` one that has joined.

use anyhow::{Context, Result, bail, ensure};
use serde::{Deserialize, Serialize};
use std::collections::HashSet;
use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, symlink};
use std::path::{Path, PathBuf};

const VERSION: u32 = 1;
/// Maximum length of the directory path that keeps every socket path below the kernel's limit of 108 bytes.
const MAX_DIR_PATH_LEN: usize = 80;
/// Ports to choose from. They are below the kernel's ephemeral range, so the ports of a stopped node stay
/// free.
const PORT_RANGE: std::ops::Range<u16> = 20_000..32_000;
/// Selects the first port that is tried, so that a cluster keeps clear of those of stopped ones.
const FIRST_PORT_VARIABLE: &str = "ELPIS_DEV_FIRST_PORT";

/// Node names and ports of the cluster, as stored in `ports.json`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Ports {
    pub version: u32,
    /// Port of a listener that accepts and closes connections, as a target for checks.
    pub sink: u16,
    /// Port of the demo's web site (TCP) and switch (UDP).
    #[serde(default)]
    pub demo: u16,
    pub nodes: Vec<NodePorts>,
    /// Whether the nodes run the database themselves, instead of sharing one external MariaDB.
    #[serde(default)]
    pub managed: bool,
    /// The user's own database server, if the cluster runs on one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external: Option<ExternalDatabase>,
}

impl Ports {
    /// Returns whether the supervisor runs one MariaDB for all nodes.
    pub fn has_shared_mariadb(&self) -> bool {
        !self.managed && self.external.is_none()
    }
}

/// A database on the user's own server. The admin account's password is in `db.password`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ExternalDatabase {
    pub url: String,
    pub user: String,
    /// The cluster's UUID, once the cluster has been formed.
    pub cluster: Option<String>,
}

/// Ports of one node, all on 127.0.0.1.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NodePorts {
    pub name: String,
    pub cluster: u16,
    pub spool: u16,
    pub tentacle: u16,
    pub console: u16,
    /// Port of the database proxy, or 0 in a directory created by an older version.
    #[serde(default)]
    pub gate: u16,
    /// UDP port of the trap server, or 0 in a directory created by an older version.
    #[serde(default)]
    pub trap: u16,
    /// The console's port for SQL clients, or 0 in a directory created by an older version.
    #[serde(default)]
    pub sql: u16,
    /// The console's port for status pages, or 0 in a directory created by an older version.
    #[serde(default)]
    pub status: u16,
}

/// Returns the address `127.0.0.1:port`.
pub fn localhost(port: u16) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port).into()
}

/// Paths within a development cluster's directory.
#[derive(Clone, Debug)]
pub struct Layout {
    /// Absolute path of the directory, as shown to the user.
    pub dir: PathBuf,
    /// Path to the same directory that is short enough for Unix sockets.
    root: PathBuf,
}

impl Layout {
    /// Opens the directory of an existing development cluster.
    pub fn open(dir: &Path) -> Result<Layout> {
        let hint = "start one with `elpis dev up`, or specify its directory with --dir";
        let absolute = fs::canonicalize(dir)
            .with_context(|| format!("there is no development cluster in {}; {hint}", dir.display()))?;
        let layout = Layout::new(absolute)?;
        ensure!(layout.is_initialized(), "there is no development cluster in {}; {hint}", dir.display());
        Ok(layout)
    }

    /// Opens the directory of a development cluster, creating it if necessary.
    pub fn create(dir: &Path) -> Result<Layout> {
        fs::create_dir_all(dir).with_context(|| format!("cannot create the directory {}", dir.display()))?;
        let layout = Layout::new(fs::canonicalize(dir)?)?;
        let empty = fs::read_dir(&layout.dir)?.next().is_none();
        ensure!(
            empty || layout.is_initialized() || layout.dir.join("mariadb").is_dir(),
            "{} is neither empty nor a development cluster; choose another directory with --dir",
            dir.display()
        );
        Ok(layout)
    }

    fn new(dir: PathBuf) -> Result<Layout> {
        if dir.as_os_str().len() <= MAX_DIR_PATH_LEN {
            return Ok(Layout { root: dir.clone(), dir });
        }
        let mut hash = DefaultHasher::new();
        dir.hash(&mut hash);
        let root = PathBuf::from(format!("/tmp/elpis-{:016x}", hash.finish()));
        match symlink(&dir, &root) {
            Ok(()) => {}
            Err(e) if e.kind() == std::io::ErrorKind::AlreadyExists => {
                let link = fs::symlink_metadata(&root)?;
                let is_own_link = link.uid() == nix::unistd::getuid().as_raw() && link.is_symlink();
                ensure!(
                    is_own_link && fs::read_link(&root)? == dir,
                    "{} exists but is not this user's symbolic link to {}; remove it",
                    root.display(),
                    dir.display()
                );
            }
            Err(e) => {
                return Err(e).with_context(|| format!("cannot create the symbolic link {}", root.display()));
            }
        }
        Ok(Layout { dir, root })
    }

    /// Removes the symbolic link that shortens a long path. Nothing else is stored outside the directory.
    pub fn remove_link(&self) {
        if self.root != self.dir {
            let _ = fs::remove_file(&self.root);
        }
    }

    pub fn is_initialized(&self) -> bool {
        self.path("ports.json").is_file()
    }

    /// Returns a path in the directory that is short enough for a socket.
    pub fn path(&self, name: &str) -> PathBuf {
        self.root.join(name)
    }

    /// Returns the data directory of a node.
    pub fn node_dir(&self, name: &str) -> PathBuf {
        self.root.join(name)
    }

    pub fn pid_file(&self, node: &str, process: &str) -> PathBuf {
        self.node_dir(node).join("run").join(format!("{process}.pid"))
    }

    pub fn node_socket(&self, node: &str) -> PathBuf {
        self.node_dir(node).join("run/node.sock")
    }

    pub fn api_socket(&self, node: &str) -> PathBuf {
        self.node_dir(node).join("run/api.sock")
    }

    /// Returns the console's read-only socket, which serves viewers.
    pub fn read_only_socket(&self, node: &str) -> PathBuf {
        self.node_dir(node).join("run/read.sock")
    }

    pub fn gateway_socket(&self, node: &str) -> PathBuf {
        self.node_dir(node).join("run/gateway.sock")
    }

    /// Returns the marker file that keeps a node from running.
    pub fn down_marker(&self, node: &str) -> PathBuf {
        self.node_dir(node).join("down")
    }

    /// Returns the file that makes a node join as a witness.
    pub fn witness_marker(&self, node: &str) -> PathBuf {
        self.path(&format!("{node}.witness"))
    }

    /// Returns the marker file that shows a node has joined the cluster, which allows its services to start.
    pub fn member_marker(&self, node: &str) -> PathBuf {
        self.node_dir(node).join("member")
    }

    /// Returns the marker file that enables sending this machine's metrics to the cluster.
    pub fn feed_marker(&self) -> PathBuf {
        self.path("feed")
    }

    /// Returns the marker file of a cluster that was created with the demo estate.
    pub fn demo_marker(&self) -> PathBuf {
        self.path("demo")
    }

    /// Returns the file with the Unix time at which the demo's history ends and its live values begin.
    pub fn demo_start_file(&self) -> PathBuf {
        self.path("demo.start")
    }

    /// Returns the marker file that shows that the demo estate has been created completely.
    pub fn demo_ready_marker(&self) -> PathBuf {
        self.path("demo.ready")
    }

    /// Returns the file that receives the demo's notifications.
    pub fn demo_notifications_file(&self) -> PathBuf {
        self.path("notifications.log")
    }

    pub fn ports(&self) -> Result<Ports> {
        let path = self.path("ports.json");
        let text = fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
        let ports: Ports =
            serde_json::from_str(&text).with_context(|| format!("cannot parse {}", path.display()))?;
        if ports.version != VERSION {
            bail!(
                "{} has format version {}, but only version {VERSION} is supported",
                path.display(),
                ports.version
            );
        }
        Ok(ports)
    }

    /// Records whether the nodes of a new cluster run the database themselves.
    pub fn set_database_mode(&self, managed: bool) -> Result<()> {
        let ports = Ports { version: VERSION, managed, ..Ports::default() };
        write_atomically(&self.path("ports.json"), &serde_json::to_vec_pretty(&ports)?)
    }

    /// Records the external database of a new or an existing cluster.
    pub fn set_external_database(&self, database: ExternalDatabase) -> Result<()> {
        let ports = if self.is_initialized() { self.ports()? } else { Ports::default() };
        let ports = Ports { version: VERSION, external: Some(database), ..ports };
        write_atomically(&self.path("ports.json"), &serde_json::to_vec_pretty(&ports)?)
    }

    /// Allocates ports for at least `count` nodes, keeping existing assignments, and creates the nodes'
    /// directories.
    pub fn allocate_ports(&self, count: usize) -> Result<Ports> {
        let mut ports = if self.is_initialized() { self.ports()? } else { Ports::default() };
        let before = ports.clone();
        ports.version = VERSION;
        let mut allocator = PortAllocator::new(&ports)?;
        for node in ports.nodes.iter_mut().filter(|node| node.gate == 0) {
            node.gate = allocator.allocate()?;
        }
        for node in ports.nodes.iter_mut().filter(|node| node.trap == 0) {
            node.trap = allocator.allocate()?;
        }
        for node in ports.nodes.iter_mut().filter(|node| node.sql == 0) {
            node.sql = allocator.allocate()?;
        }
        for node in ports.nodes.iter_mut().filter(|node| node.status == 0) {
            node.status = allocator.allocate()?;
        }
        for port in [&mut ports.sink, &mut ports.demo].into_iter().filter(|port| **port == 0) {
            *port = allocator.allocate()?;
        }
        for number in ports.nodes.len() + 1..=count {
            ports.nodes.push(NodePorts {
                name: format!("n{number}"),
                cluster: allocator.allocate()?,
                spool: allocator.allocate()?,
                tentacle: allocator.allocate()?,
                console: allocator.allocate()?,
                gate: allocator.allocate()?,
                trap: allocator.allocate()?,
                sql: allocator.allocate()?,
                status: allocator.allocate()?,
            });
        }
        for node in &ports.nodes {
            for subdir in ["run", "log"] {
                let path = self.node_dir(&node.name).join(subdir);
                fs::create_dir_all(&path).with_context(|| format!("cannot create {}", path.display()))?;
            }
        }
        if ports != before {
            write_atomically(&self.path("ports.json"), &serde_json::to_vec_pretty(&ports)?)?;
        }
        Ok(ports)
    }

    /// Returns the password of the database account, generating it on first use.
    pub fn database_password(&self) -> Result<String> {
        let path = self.path("db.password");
        if path.is_file() {
            return crate::secret_input::read(Some(&path));
        }
        let password = random_hex()?;
        self.set_database_password(&password)?;
        Ok(password)
    }

    /// Stores the password of the database account in a file that only this user can read.
    pub fn set_database_password(&self, password: &str) -> Result<()> {
        let path = self.path("db.password");
        let file = fs::OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&path);
        file.and_then(|mut file| writeln!(file, "{password}"))
            .with_context(|| format!("cannot write {}", path.display()))
    }
}

/// Replaces a file atomically, so that readers see either the old or the new content.
pub fn write_atomically(path: &Path, content: &[u8]) -> Result<()> {
    let temp_path = path.with_extension("new");
    fs::write(&temp_path, content).with_context(|| format!("cannot write {}", temp_path.display()))?;
    fs::rename(&temp_path, path).with_context(|| format!("cannot write {}", path.display()))
}

fn random_hex() -> Result<String> {
    let mut bytes = [0; 16];
    fs::File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(hex::encode(bytes))
}

/// Allocator that returns each free port at most once.
struct PortAllocator {
    taken: HashSet<u16>,
    next: u16,
}

impl PortAllocator {
    fn new(ports: &Ports) -> Result<PortAllocator> {
        let taken = ports
            .nodes
            .iter()
            .flat_map(|n| [n.cluster, n.spool, n.tentacle, n.console, n.gate, n.trap, n.sql, n.status])
            .chain([ports.sink, ports.demo])
            .collect();
        // Start at a different port in each process, so that two clusters created at the same time do not
        // collide.
        let offset = std::process::id().wrapping_mul(97) % u32::from(PORT_RANGE.end - PORT_RANGE.start);
        let next = match std::env::var(FIRST_PORT_VARIABLE) {
            Err(_) => PORT_RANGE.start + u16::try_from(offset).unwrap_or(0),
            Ok(text) => {
                text.trim().parse().ok().filter(|port| PORT_RANGE.contains(port)).with_context(|| {
                    format!(
                        "{FIRST_PORT_VARIABLE} is {text:?}; set it to a port from {} to {}",
                        PORT_RANGE.start,
                        PORT_RANGE.end - 1
                    )
                })?
            }
        };
        Ok(PortAllocator { taken, next })
    }

    fn allocate(&mut self) -> Result<u16> {
        for _ in PORT_RANGE {
            let port = self.next;
            self.next = if port + 1 == PORT_RANGE.end { PORT_RANGE.start } else { port + 1 };
            let is_free =
                || TcpListener::bind(localhost(port)).is_ok() && UdpSocket::bind(localhost(port)).is_ok();
            if !self.taken.contains(&port) && is_free() {
                self.taken.insert(port);
                return Ok(port);
            }
        }
        bail!("no free port between {} and {} on 127.0.0.1", PORT_RANGE.start, PORT_RANGE.end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_existing_ports_when_nodes_are_added() {
        let dir = tempfile::tempdir().unwrap();
        let layout = Layout::create(dir.path()).unwrap();
        let three = layout.allocate_ports(3).unwrap();
        assert_eq!(layout.allocate_ports(0).unwrap(), three);
        let four = Layout::open(dir.path()).unwrap().allocate_ports(4).unwrap();
        assert_eq!(four.nodes[..3], three.nodes[..]);
        assert_eq!(four.nodes[3].name, "n4");
        assert_eq!(layout.database_password().unwrap(), layout.database_password().unwrap());
    }

    #[test]
    fn adds_trap_ports_to_an_older_directory() {
        let dir = tempfile::tempdir().unwrap();
        let node = r#"{"name": "n1", "cluster": 1, "spool": 2, "tentacle": 3, "console": 4, "gate": 5}"#;
        fs::write(
            dir.path().join("ports.json"),
            format!(r#"{{"version": 1, "sink": 6, "nodes": [{node}]}}"#),
        )
        .unwrap();
        let layout = Layout::open(dir.path()).unwrap();
        layout.allocate_ports(0).unwrap();
        let node = layout.ports().unwrap().nodes.remove(0);
        assert!(node.gate == 5 && PORT_RANGE.contains(&node.trap), "{node:?}");
    }

    #[test]
    fn long_directory_path_gets_a_short_symlink() {
        let dir = tempfile::tempdir().unwrap();
        let long = dir.path().join("x".repeat(100));
        let layout = Layout::create(&long).unwrap();
        assert!(layout.node_socket("n15").as_os_str().len() < 60);
        layout.allocate_ports(1).unwrap();
        assert!(long.join("ports.json").is_file());
        assert_eq!(Layout::open(&long).unwrap().root, layout.root);
        layout.remove_link();
        assert!(!layout.root.exists());
    }

    #[test]
    fn rejects_unrelated_directories() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("letter.txt"), "dear").unwrap();
        assert!(Layout::create(dir.path()).is_err());
        assert!(Layout::open(dir.path()).is_err());
    }
}
