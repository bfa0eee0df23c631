//! Real directory servers: OpenLDAP on loopback, and Samba's Active Directory in a network namespace.

use elpis_test_devices::free_address;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;

pub(crate) type Authority = CertifiedIssuer<'static, KeyPair>;

pub(crate) fn new_authority() -> Authority {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, "Test CA");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
}

/// Returns the directory into which `scripts/setup` unpacks a server.
fn unpacked(name: &str) -> PathBuf {
    let here = std::env::current_dir().unwrap();
    let found = here.ancestors().find_map(|up| up.join("target/tools").join(name).canonicalize().ok());
    found.unwrap_or_else(|| panic!("target/tools/{name} is missing; run `scripts/setup identity`"))
}

fn run(command: &mut Command) {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
}

/// A server process with its directory.
struct Server {
    process: Child,
    dir: TempDir,
}

impl Server {
    /// Creates a directory with a certificate for 127.0.0.1, and returns it with the certificate of the CA.
    fn prepare() -> (TempDir, String) {
        let (dir, authority, key) = (TempDir::new().unwrap(), new_authority(), KeyPair::generate().unwrap());
        let certificate =
            CertificateParams::new(["127.0.0.1".to_owned()]).unwrap().signed_by(&key, &authority);
        let files = [
            ("server.crt", certificate.unwrap().pem()),
            ("server.key", key.serialize_pem()),
            ("ca.crt", authority.pem()),
        ];
        for (name, content) in files {
            std::fs::write(dir.path().join(name), content).unwrap();
        }
        (dir, authority.pem())
    }

    async fn start(command: &mut Command, dir: TempDir, is_ready: impl Fn(&Server) -> bool) -> Server {
        let log = std::fs::File::create(dir.path().join("log")).unwrap();
        command.current_dir(dir.path()).stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log);
        let (mut server, start) = (Server { process: command.spawn().unwrap(), dir }, Instant::now());
        while !is_ready(&server) {
            let is_running = server.process.try_wait().unwrap().is_none();
            assert!(
                is_running && start.elapsed() < Duration::from_secs(300),
                "{command:?}: {}",
                server.log()
            );
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        server
    }

    fn log(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(self.dir.path().join("log")).unwrap()).into_owned()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}

fn openldap(program: &str, dir: &Path) -> Command {
    let tools = unpacked("slapd");
    let mut command = Command::new(tools.join("usr").join(program));
    let libraries = tools.join(format!("usr/lib/{}-linux-gnu", std::env::consts::ARCH));
    command.env("LD_LIBRARY_PATH", libraries).current_dir(dir);
    command
}

/// OpenLDAP with the entries of `directory/entries.ldif`.
pub(crate) struct Slapd {
    server: Server,
    pub(crate) ldap_url: String,
    pub(crate) ldaps_url: String,
    pub(crate) ca: String,
}

impl Slapd {
    pub(crate) async fn start() -> Slapd {
        let (dir, ca) = Server::prepare();
        let config =
            include_str!("directory/slapd.conf").replace("$TOOLS", unpacked("slapd").to_str().unwrap());
        std::fs::write(dir.path().join("slapd.conf"), config).unwrap();
        std::fs::write(dir.path().join("entries.ldif"), include_str!("directory/entries.ldif")).unwrap();
        run(openldap("sbin/slapd", dir.path()).args(["-T", "add", "-f", "slapd.conf", "-l", "entries.ldif"]));
        let (plain, tls) = (free_address(), free_address());
        let (ldap_url, ldaps_url) = (format!("ldap://{plain}"), format!("ldaps://{tls}"));
        let mut command = openldap("sbin/slapd", dir.path());
        command.args(["-d", "stats", "-f", "slapd.conf", "-h", &format!("{ldap_url} {ldaps_url}")]);
        let is_ready =
            |_: &Server| [plain, tls].iter().all(|address| std::net::TcpStream::connect(address).is_ok());
        Slapd { server: Server::start(&mut command, dir, is_ready).await, ldap_url, ldaps_url, ca }
    }

    /// Applies changes in LDIF format.
    pub(crate) fn modify(&self, ldif: &str) {
        let dir = self.server.dir.path();
        std::fs::write(dir.join("change.ldif"), ldif).unwrap();
        let account = ["-x", "-D", "cn=root,dc=elpis,dc=test", "-w", "root-pass"];
        run(openldap("bin/ldapmodify", dir).args(account).args(["-H", &self.ldap_url, "-f", "change.ldif"]));
    }

    /// Returns the number of bind requests so far for DNs that begin with `prefix`.
    pub(crate) fn binds(&self, prefix: &str) -> usize {
        let request = format!("BIND dn=\"{prefix}");
        self.server.log().lines().filter(|line| line.contains(&request) && line.contains("method=")).count()
    }
}

/// A domain controller for the domain `elpis.test` (`ELPIS`).
pub(crate) struct Samba {
    server: Server,
    pub(crate) ca: String,
}

fn in_namespace(process: u32) -> Command {
    let mut command = Command::new("nsenter");
    command.args(["--net", "--mount", "--target", &process.to_string()]);
    command
}

impl Samba {
    pub(crate) async fn start() -> Samba {
        let (dir, ca) = Server::prepare();
        let mut command = Command::new("unshare");
        command.args([
            "--net",
            "--mount",
            "--pid",
            "--kill-child",
            "bash",
            "-c",
            include_str!("directory/samba"),
        ]);
        command.arg("samba").arg(unpacked("samba"));
        // The configuration file exists only once the namespaces do.
        let is_ready = |server: &Server| {
            let mut probe = in_namespace(server.process.id());
            probe.args(["bash", "-c", "exec 3<>/dev/tcp/127.0.0.1/636"]);
            server.dir.path().join("etc/smb.conf").exists() && probe.output().unwrap().status.success()
        };
        Samba { server: Server::start(&mut command, dir, is_ready).await, ca }
    }

    pub(crate) fn run_tool(&self, arguments: &[&str]) {
        let dir = self.server.dir.path();
        let mut command = in_namespace(self.server.process.id());
        command.args(["/usr/bin/python3", "/usr/bin/samba-tool"]).args(arguments);
        run(command.arg("-s").arg(dir.join("etc/smb.conf")).arg("-H").arg(dir.join("private/sam.ldb")));
    }

    /// Returns a loopback address that forwards connections to a port in the namespace.
    pub(crate) async fn forward(&self, port: u16) -> SocketAddr {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, process) = (listener.local_addr().unwrap(), self.server.process.id());
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let client = client.into_std().unwrap();
                client.set_nonblocking(false).unwrap();
                let (input, output) = (OwnedFd::from(client.try_clone().unwrap()), OwnedFd::from(client));
                let mut relay = in_namespace(process);
                relay.args([
                    "bash",
                    "-c",
                    &format!("exec 3<>/dev/tcp/127.0.0.1/{port}; cat <&3 & cat >&3; kill $!"),
                ]);
                std::thread::spawn(move || relay.stdin(input).stdout(output).status().unwrap());
            }
        });
        address
    }
}
