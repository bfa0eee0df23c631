//! A place to which reports are delivered: a Tentacle server, a console, or a directory (`transfer_mode local`).

use super::connection::{Connection, TcpServer};
use super::https;
use super::tls::TlsSettings;
use crate::enrollment::Enrolled;
use anyhow::{Context, Result, bail, ensure};
use elpis_agent_config::{Protocol, Server};
use elpis_agent_protocol::SigningKey;
use elpis_agent_system::paths::from_config;
use std::fmt;
use std::fs::{self, File};
use std::io::Write;
use std::net::{IpAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;

#[derive(Clone, Debug)]
pub(crate) enum Endpoint {
    /// A console, and the key that signs the requests.
    Https(TcpServer, Arc<SigningKey>),
    Tentacle(TcpServer),
    Directory(PathBuf),
}

/// The result of a transfer that need not be repeated.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum SendOutcome {
    Stored,
    /// The server will never accept the report, for this reason.
    Refused(String),
}

impl SendOutcome {
    pub(super) fn too_large(content: &[u8]) -> SendOutcome {
        SendOutcome::Refused(format!(
            "refuses its size of {} bytes; make the modules print less, or raise the server's limit",
            content.len()
        ))
    }
}

pub(crate) enum Session<'a> {
    Https(https::Client<'a>),
    Tentacle(Connection),
    Directory(&'a Path),
}

pub(crate) fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost") || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
}

impl Endpoint {
    /// Returns an endpoint for each of a server's hosts. Relative paths are resolved against `home`.
    pub(crate) fn all(server: &Server, home: &Path, enrolled: Option<&Enrolled>) -> Result<Vec<Endpoint>> {
        if let Some(dir) = &server.local_dir {
            return Ok(vec![Endpoint::Directory(home.join(from_config(dir)))]);
        }
        ensure!(
            !server.hosts.is_empty(),
            "no usable server is configured; set server_ip to the cluster's addresses"
        );
        let default =
            if server.has_default_hosts && enrolled.is_some() { Protocol::Https } else { Protocol::Tentacle };
        match (server.protocol.unwrap_or(default), enrolled) {
            (Protocol::Tentacle, _) => Endpoint::all_tentacle(server, home, enrolled),
            (Protocol::Https, Some(enrolled)) => Endpoint::all_https(server, home, enrolled),
            (Protocol::Https, None) => {
                bail!(
                    "transfer_mode https requires enrollment; run `elpis-agent enroll`, or set transfer_mode tentacle"
                )
            }
        }
    }

    fn all_https(server: &Server, home: &Path, enrolled: &Enrolled) -> Result<Vec<Endpoint>> {
        // The enrolled addresses are always verified by the cluster's pin.
        let (hosts, tls) = match server.has_default_hosts {
            true => (enrolled.https_servers(), TlsSettings::cluster(&enrolled.pins())?),
            false => (server.hosts.clone(), TlsSettings::load(server, home, &enrolled.pins(), None)?),
        };
        let tls = Some(Arc::new(tls));
        let endpoint = |(host, port)| {
            let console = TcpServer { host, port, tls: tls.clone(), password: None, timeout: server.timeout };
            Endpoint::Https(console, enrolled.key.clone())
        };
        Ok(hosts.into_iter().map(endpoint).collect())
    }

    fn all_tentacle(server: &Server, home: &Path, enrolled: Option<&Enrolled>) -> Result<Vec<Endpoint>> {
        let hosts = enrolled
            .filter(|_| server.has_default_hosts)
            .map_or_else(|| server.hosts.clone(), Enrolled::tentacle_servers);
        ensure!(
            !hosts.is_empty(),
            "the cluster lists no Tentacle server; set server_ip, or remove transfer_mode"
        );
        let has_certificates =
            server.ca_file.is_some() || server.client_cert.is_some() || !server.pins.is_empty();
        // A certificate setting never goes unused, even beside the `server_ssl 0` of a stock configuration.
        let uses_tls = |host: &str| has_certificates || server.tls.unwrap_or(!is_loopback(host));
        let other_tls = Arc::new(TlsSettings::load(server, home, &[], enrolled)?);
        let node_tls = Arc::new(TlsSettings::load(
            server,
            home,
            &enrolled.map(Enrolled::pins).unwrap_or_default(),
            enrolled,
        )?);
        let endpoint = |(host, port): (String, u16)| {
            let is_node = enrolled.is_some_and(|enrolled| enrolled.is_tentacle_server(&host, port));
            let tls = uses_tls(&host).then(|| Arc::clone(if is_node { &node_tls } else { &other_tls }));
            let password = server.password.clone();
            Endpoint::Tentacle(TcpServer { host, port, tls, password, timeout: server.timeout })
        };
        Ok(hosts.into_iter().map(endpoint).collect())
    }

    /// Returns a warning if someone on the network could read or intercept the reports.
    pub(crate) fn security_warning(&self) -> Option<String> {
        let Endpoint::Tentacle(server) = self else { return None };
        match &server.tls {
            _ if is_loopback(&server.host) => None,
            None => Some(format!("reports to {self} are not encrypted; set server_ssl 1")),
            Some(tls) if tls.verifies_server() => None,
            Some(_) => Some(format!(
                "the certificate of {self} is not verified; set server_ca, or the server_pin that `elpis-agent check` prints"
            )),
        }
    }

    /// Opens a session. `on_connect` gets a server's socket before anything is read from it.
    pub(crate) fn open(&self, on_connect: impl FnOnce(&TcpStream) -> Result<()>) -> Result<Session<'_>> {
        Ok(match self {
            Endpoint::Https(server, key) => {
                Session::Https(https::Client::new(server.open(on_connect)?, server, key))
            }
            Endpoint::Tentacle(server) => {
                let mut connection = server.open(on_connect)?;
                server.authenticate(&mut connection)?;
                Session::Tentacle(connection)
            }
            Endpoint::Directory(dir) => Session::Directory(dir),
        })
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Endpoint::Https(server, _) => write!(f, "https://{server}"),
            Endpoint::Tentacle(server) => server.fmt(f),
            Endpoint::Directory(dir) => dir.display().fmt(f),
        }
    }
}

impl Session<'_> {
    pub(super) fn send(&mut self, name: &str, content: &[u8]) -> Result<SendOutcome> {
        match self {
            Session::Https(client) => client.send_report(name, content),
            Session::Tentacle(connection) => connection.send(name, content),
            Session::Directory(dir) => {
                // Readers ignore other extensions, so they never see a partial report.
                let partial = dir.join(format!("{name}.partial"));
                File::create(&partial)
                    .and_then(|mut file| file.write_all(content).and_then(|()| file.sync_data()))
                    .and_then(|()| fs::rename(&partial, dir.join(name)))
                    .and_then(|()| crate::files::sync_dir(dir))
                    .context("cannot write the report; check server_path and its permissions")?;
                Ok(SendOutcome::Stored)
            }
        }
    }

    pub(crate) fn close(self) {
        if let Session::Tentacle(connection) = self {
            connection.quit();
        }
    }
}
