//! An enrolled agent's keys and registration, as stored in the state directory.

use crate::config_file::ConfigFile;
use crate::delivery::endpoint::is_loopback;
use crate::{log, state_file};
use anyhow::{Context, Result, anyhow};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use elpis_agent_protocol::messages::Enrollment;
use elpis_agent_protocol::{DecryptionKey, Pin, PublicKey, SigningKey};
use elpis_agent_system::host;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

/// Only `enroll` writes this file. The systemd unit tests whether it exists.
const ENROLLMENT_FILE: &str = "enrollment.json";
/// Only the running agent writes this file, so that it cannot undo a new enrollment.
pub(crate) const CHECK_IN_FILE: &str = "check-in.json";
const HTTPS_PORT: u16 = 443;
const EXPIRY_WARNING_S: i64 = 14 * 86_400;
const MAX_SERVERS: usize = 32;

/// The private keys, in Base64.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Keys {
    signing_key: String,
    decryption_key: String,
}

impl Keys {
    pub(crate) fn generate() -> Result<Keys> {
        Ok(Keys {
            signing_key: STANDARD.encode(SigningKey::generate()?.to_pkcs8()?),
            decryption_key: STANDARD.encode(DecryptionKey::generate()?.0),
        })
    }

    pub(crate) fn decode(&self) -> Result<(SigningKey, DecryptionKey)> {
        let decryption_key = STANDARD.decode(&self.decryption_key)?.try_into();
        Ok((
            SigningKey::from_pkcs8(&STANDARD.decode(&self.signing_key)?)?,
            DecryptionKey(decryption_key.map_err(|_| anyhow!("the decryption key is malformed"))?),
        ))
    }
}

/// The content of [`ENROLLMENT_FILE`].
#[derive(Serialize, Deserialize)]
pub(crate) struct EnrollmentFile {
    /// The address that the agent enrolled at, as `HOST:PORT`.
    pub(crate) server: String,
    pub(crate) pin: String,
    /// The machine's name at enrollment, which reveals a copy of the machine.
    pub(crate) host_name: Option<String>,
    pub(crate) keys: Keys,
    pub(crate) registration: Enrollment,
}

impl EnrollmentFile {
    pub(crate) fn read(state_dir: &Path) -> Result<Option<EnrollmentFile>> {
        state_file::read(&state_dir.join(ENROLLMENT_FILE))
    }

    pub(crate) fn remove(state_dir: &Path) -> Result<()> {
        let path = state_dir.join(ENROLLMENT_FILE);
        state_file::remove(&path).with_context(|| format!("cannot delete {}", path.display()))
    }

    pub(crate) fn write(&self, state_dir: &Path) -> Result<()> {
        state_file::write(&state_dir.join(ENROLLMENT_FILE), self)
    }
}

/// The content of [`CHECK_IN_FILE`].
#[derive(Serialize, Deserialize)]
struct CheckIn {
    key: PublicKey,
    registration: Enrollment,
}

/// The identity of an enrolled agent.
pub(crate) struct Enrolled {
    pub(crate) key: Arc<SigningKey>,
    pub(crate) decryption_key: DecryptionKey,
    /// The pin that the agent enrolled with.
    pin: Pin,
    /// Whether the registration is on disk.
    is_saved: AtomicBool,
    server: (String, u16),
    host_name: Option<String>,
    registration: Mutex<Enrollment>,
    check_in_file: PathBuf,
}

/// Parses `HOST[:PORT]` of a console.
pub(crate) fn parse_server(text: &str) -> Result<(String, u16), String> {
    let (host, port) = elpis_agent_config::host_and_port(text)
        .map_err(|_| "expected the console's address, as in `host`, `host:443` or `[::1]:443`")?;
    Ok((host, port.unwrap_or(HTTPS_PORT)))
}

fn parse_servers(servers: &[String]) -> Vec<(String, u16)> {
    let parse = |text: &String| {
        parse_server(text)
            .inspect_err(|_| log::warn(format!("the cluster lists an invalid address: {text}")))
            .ok()
    };
    servers.iter().take(MAX_SERVERS).filter_map(parse).collect()
}

/// Puts the host that the agent enrolled at before the nodes, with their ports, unless it is one of them. Behind NAT,
/// it is the only reachable address.
fn with_enrolled_host(host: &str, nodes: Vec<(String, u16)>) -> Vec<(String, u16)> {
    let is_node = nodes.iter().any(|(node, _)| node.eq_ignore_ascii_case(host));
    // A loopback address gets no TLS by default, so any local user could take the place of a tunnel to remote nodes.
    let is_tunnel = is_loopback(host) && nodes.iter().any(|(node, _)| !is_loopback(node));
    if is_node || is_tunnel {
        return nodes;
    }
    let ports: BTreeSet<u16> = nodes.iter().map(|(_, port)| *port).collect();
    ports.into_iter().map(|port| (host.to_owned(), port)).chain(nodes).collect()
}

/// Whether two registrations differ in more than their time and the order of their servers.
fn differs(a: &Enrollment, b: &Enrollment) -> bool {
    let normalize = |registration: &Enrollment| {
        let mut normalized = Enrollment { time_ms: 0, ..registration.clone() };
        normalized.https_servers.sort();
        normalized.tentacle_servers.sort();
        normalized
    };
    normalize(a) != normalize(b)
}

impl Enrolled {
    /// Returns `None` if the agent is not enrolled.
    pub(crate) fn load(state_dir: &Path) -> Result<Option<Enrolled>> {
        let Some(file) = EnrollmentFile::read(state_dir)? else { return Ok(None) };
        let damaged = || {
            format!("{} is damaged; delete it and enroll again", state_dir.join(ENROLLMENT_FILE).display())
        };
        let (key, decryption_key) = file.keys.decode().with_context(damaged)?;
        let check_in_file = state_dir.join(CHECK_IN_FILE);
        let check_in = state_file::read::<CheckIn>(&check_in_file).unwrap_or_else(|error| {
            log::warn(format!("{error:#}"));
            None
        });
        let renewed = check_in.filter(|saved| {
            saved.key == key.public_key() && saved.registration.time_ms >= file.registration.time_ms
        });
        Ok(Some(Enrolled {
            key: Arc::new(key),
            decryption_key,
            pin: file.pin.parse().with_context(damaged)?,
            server: parse_server(&file.server).ok().with_context(damaged)?,
            is_saved: AtomicBool::new(true),
            host_name: file.host_name,
            registration: Mutex::new(renewed.map_or(file.registration, |saved| saved.registration)),
            check_in_file,
        }))
    }

    pub(crate) fn registration(&self) -> Enrollment {
        self.registration.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn name(&self) -> String {
        self.registration().name
    }

    /// Returns a warning if the client certificate has expired or will soon, which means that check-ins fail.
    pub(crate) fn expiry_warning(&self) -> Option<String> {
        let remaining_s =
            self.registration().certificate_expires.saturating_sub(jiff::Timestamp::now().as_second());
        let state = if remaining_s > 0 { "expires within 14 days" } else { "has expired" };
        (remaining_s < EXPIRY_WARNING_S).then(|| {
            format!(
                "the client certificate {state}, and a Tentacle server that requires one refuses it once expired; \
                 allow HTTPS to a console, so that the agent renews it"
            )
        })
    }

    /// Returns the pins of which a node must present one.
    pub(crate) fn pins(&self) -> Vec<Pin> {
        let keys = self.registration().trusted_keys;
        if keys.is_empty() { vec![self.pin] } else { keys.iter().map(|keys| keys.pin).collect() }
    }

    /// Returns the cluster's newest pin, if the agent will still trust it after a restart.
    pub(crate) fn saved_pin(&self) -> Option<Pin> {
        self.pins().pop().filter(|_| self.is_saved.load(Ordering::Relaxed))
    }

    /// Adopts the result of a check-in, and returns whether it changes anything.
    pub(crate) fn update(&self, mut registration: Enrollment) -> bool {
        let previous = self.registration();
        if registration.trusted_keys.is_empty() {
            registration.trusted_keys.clone_from(&previous.trusted_keys);
        }
        // `load` takes the later registration, even if the cluster's clock has been set back.
        registration.time_ms = registration.time_ms.max(previous.time_ms);
        let is_changed = differs(&previous, &registration);
        if !is_changed && self.is_saved.load(Ordering::Relaxed) {
            return false;
        }
        let check_in = CheckIn { key: self.key.public_key(), registration };
        let saved = state_file::write(&self.check_in_file, &check_in)
            .inspect_err(|error| log::warn(format!("{error:#}")));
        self.is_saved.store(saved.is_ok(), Ordering::Relaxed);
        *self.registration.lock().unwrap_or_else(PoisonError::into_inner) = check_in.registration;
        is_changed
    }

    /// Returns the address that the agent enrolled at, followed by the consoles of all nodes.
    pub(crate) fn https_servers(&self) -> Vec<(String, u16)> {
        let mut servers = parse_servers(&self.registration().https_servers);
        servers.retain(|server| *server != self.server);
        servers.insert(0, self.server.clone());
        servers
    }

    /// Returns the host that the agent enrolled at, followed by the Tentacle servers of all nodes.
    pub(crate) fn tentacle_servers(&self) -> Vec<(String, u16)> {
        with_enrolled_host(&self.server.0, parse_servers(&self.registration().tentacle_servers))
    }

    /// Whether a Tentacle server belongs to the cluster, unlike a relay or a sync remote.
    pub(crate) fn is_tentacle_server(&self, host: &str, port: u16) -> bool {
        let is_enrolled_host = self.server.0.eq_ignore_ascii_case(host);
        self.tentacle_servers().iter().any(|(node, node_port)| {
            *node_port == port && (is_enrolled_host || node.eq_ignore_ascii_case(host))
        })
    }
}

/// Returns the conflicts between the configuration, the machine and the enrollment.
pub(crate) fn warnings(file: &ConfigFile, enrolled: Option<&Enrolled>) -> Vec<String> {
    let Some(enrolled) = enrolled else {
        let warning =
            "remote_config 1 has no effect, because the agent is not enrolled; run `elpis-agent enroll`";
        return Vec::from_iter((file.config.runtime.remote_config == Some(true)).then(|| warning.to_owned()));
    };
    let (name, mut warnings) = (enrolled.name(), Vec::new());
    if let Some(configured) =
        file.config.identity.name.as_ref().filter(|other| !other.eq_ignore_ascii_case(&name))
    {
        warnings.push(format!(
            "agent_name {configured} has no effect, because the agent is enrolled as {name}; remove it or enroll again"
        ));
    }
    if let Some(earlier) =
        enrolled.host_name.as_ref().filter(|earlier| host::name().is_ok_and(|now| now != **earlier))
    {
        warnings.push(format!(
            "this agent was enrolled as {name} on the host {earlier}; if this machine is a copy, enroll it again, \
             or both report as one agent"
        ));
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adds_the_enrolled_host_unless_it_is_a_node_or_a_tunnel() {
        let server = |host: &str| (host.to_owned(), 41_121_u16);
        let nodes = vec![server("n1"), server("n2")];
        assert_eq!(with_enrolled_host("gateway", nodes.clone()), ["gateway", "n1", "n2"].map(server));
        assert_eq!(with_enrolled_host("N2", nodes.clone()), nodes);
        assert_eq!(with_enrolled_host("localhost", nodes.clone()), nodes);
        assert!(with_enrolled_host("gateway", Vec::new()).is_empty());
    }
}
