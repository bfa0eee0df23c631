//! Sets up the name and address of a node on a Debian host that the user manages (`make deb`). The hostname,
//! network and clock are not modified.

use super::join::write_shared;
use super::setup::write_environment;
use super::{BOOT_CONFIG_FILE, IDENTITY_FILE, POLL_INTERVAL};
use crate::interfaces::addresses;
use anyhow::{Context, Result, bail, ensure};
use elpis_appliance::boot_config::{BootConfig, MAX_FILE_BYTES, parse_file};
use elpis_appliance::identity::{Identity, is_valid_name};
use elpis_appliance::network::{Address, Cidr};
use std::fs::File;
use std::io::{ErrorKind, Read};
use std::net::{IpAddr, UdpSocket};
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// Time to wait for the previous address to return. After that, the machine is assumed to have a new address,
/// provided that it has a default route.
const PREVIOUS_ADDRESS_TIMEOUT: Duration = Duration::from_secs(60);

/// Writes the environment for the other units. An error in the configuration file aborts the first start;
/// later starts skip the invalid option.
pub(super) async fn setup(file: &Path) -> Result<()> {
    let name = file.display().to_string();
    let bytes = read_config_file(file).with_context(|| format!("cannot read {name}"))?;
    let existing = Identity::read(Path::new(IDENTITY_FILE));
    let stored = super::read_if_exists(BOOT_CONFIG_FILE)?.map(|text| BootConfig::parse(&text).0);
    let previous = stored.as_ref().and_then(|stored| stored.network.static_address());
    let (mut config, errors) = parse_config(&name, &bytes, stored.as_ref());
    for text in &errors {
        elpis_client::output::print_error(&format!("elpis: {text}"));
    }
    ensure!(
        existing.is_some() || errors.is_empty(),
        "fix {name}, then run: systemctl restart elpis-setup elpis.target"
    );
    let identity = match existing {
        Some(existing) => existing,
        None => {
            let host = nix::unistd::gethostname()?;
            let from_hostname = || name_from_hostname(&host.to_string_lossy(), &name);
            let configured = config.name.clone().map_or_else(from_hostname, Ok)?;
            Identity::read_or_create(Path::new(IDENTITY_FILE), Some(&configured))?
        }
    };
    if config.name.is_some_and(|name| name != identity.name) {
        elpis_client::output::print_error(&format!(
            "elpis: {name}: this node is named {} and cannot be renamed",
            identity.name
        ));
    }
    config.name = Some(identity.name.clone());
    let configured = config.network.static_address();
    let started = Instant::now();
    let ip = loop {
        let still_waiting = started.elapsed() < PREVIOUS_ADDRESS_TIMEOUT;
        let mut assigned = addresses();
        // A new node prefers IPv4, and an existing one keeps its IP version.
        let is_ipv4 = configured.or(previous).or(assigned.first().copied()).is_none_or(|ip| ip.is_ipv4());
        assigned.retain(|ip| ip.is_ipv4() == is_ipv4);
        match select_address(
            configured,
            previous.map(|previous| (previous, still_waiting)),
            default_route_address(is_ipv4),
            &assigned,
        ) {
            Some(ip) => break ip,
            None => sleep(POLL_INTERVAL).await,
        }
    };
    // Persist the address, because another interface may come first after the next boot. The prefix length is
    // irrelevant, because Elpis does not configure this network.
    if configured.is_none() {
        config.network.interfaces[0].addresses = vec![Address::Static(Cidr { ip, prefix: 24 })];
    }
    write_shared(Path::new(BOOT_CONFIG_FILE), config.to_options().as_bytes())?;
    write_environment(&identity.name, ip, configured.is_none(), &config)?;
    println!("{} at {ip}", identity.name);
    Ok(())
}

/// Reads the configuration file. A missing file counts as empty.
fn read_config_file(file: &Path) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    match File::open(file) {
        Ok(file) => file.take(MAX_FILE_BYTES as u64 + 1).read_to_end(&mut bytes).map(|_| bytes),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(bytes),
        Err(error) => Err(error),
    }
}

/// Parses the configuration file called `name`, and returns the configuration and its errors. `stored` is the
/// configuration from an earlier start.
fn parse_config(name: &str, bytes: &[u8], stored: Option<&BootConfig>) -> (BootConfig, Vec<String>) {
    let (mut config, mut errors) = match parse_file(name, bytes) {
        Ok(options) => BootConfig::from_options(&options),
        Err(why) => (BootConfig::default(), vec![why]),
    };
    let is_appliance_only = |key: &String| !["address", "dns", "plain"].contains(&key.as_str());
    let given = config.values().into_iter().filter(|(_, value)| !value.is_empty()).map(|(key, _)| key);
    let install = config.install.as_ref().map(|_| "install".to_owned());
    let poller = config.poller.take().map(|_| "poller".to_owned());
    let refused: Vec<String> = given.filter(is_appliance_only).chain(install).chain(poller).collect();
    if !refused.is_empty() {
        errors.push(format!(
            "{name}: these settings are for the appliance only, so configure them on the host: {}",
            refused.join(", ")
        ));
    }
    // Join codes are single-use, so a node that was reset ignores the code that it already used.
    if stored.is_some_and(|stored| stored.join.is_none()) {
        config.join = None;
    }
    (
        BootConfig { install: None, ntp: Vec::new(), logs: None, updates: None, ssh: Vec::new(), ..config },
        errors,
    )
}

/// Derives the node name from the first label of the hostname, if that is a valid name.
fn name_from_hostname(host: &str, file: &str) -> Result<String> {
    let name = host.split('.').next().unwrap_or_default().to_ascii_lowercase();
    if !is_valid_name(&name) || name == "localhost" {
        bail!(
            "the hostname {host:?} cannot be used as a node name, which may contain only lowercase \
             letters, digits and hyphens: add `name = …` to {file}"
        );
    }
    Ok(name)
}

/// Selects the node's address. A configured address is used once the machine has it. Otherwise the previous
/// address is preferred (its flag says whether to keep waiting for it), then the address of the default
/// route. A new node accepts any address.
fn select_address(
    configured: Option<IpAddr>,
    previous: Option<(IpAddr, bool)>,
    routed: Option<IpAddr>,
    assigned: &[IpAddr],
) -> Option<IpAddr> {
    let is_assigned = |ip: &IpAddr| assigned.contains(ip);
    match (configured, previous) {
        (Some(configured), _) => Some(configured).filter(is_assigned),
        (None, Some((previous, true))) => Some(previous).filter(is_assigned),
        // An existing node must not move to an arbitrary interface.
        (None, Some((previous, false))) => {
            let only = (assigned.len() == 1).then(|| assigned[0]);
            Some(previous).filter(is_assigned).or_else(|| routed.filter(is_assigned)).or(only)
        }
        (None, None) => routed.filter(is_assigned).or_else(|| assigned.first().copied()),
    }
}

/// Returns the source address that this machine would use for outgoing traffic. Nothing is sent.
fn default_route_address(is_ipv4: bool) -> Option<IpAddr> {
    // Addresses for documentation, which are never local.
    let (local, remote) = if is_ipv4 { ("0.0.0.0:0", "192.0.2.1:9") } else { ("[::]:0", "[2001:db8::1]:9") };
    let socket = UdpSocket::bind(local).ok()?;
    socket.connect(remote).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = "/etc/elpis/elpis.txt";

    #[test]
    fn rejects_appliance_only_options() {
        let (config, errors) = parse_config(
            FILE,
            b"name = north\naddress = 10.0.0.1/24\njoin = a:7946\nwords = a b c d e f",
            None,
        );
        assert!(errors.is_empty(), "{errors:?}");
        assert_eq!(config.to_options().lines().count(), 4);
        for line in [
            "ntp = a",
            "logs = a:1",
            "install = auto",
            "address = 10.0.0.1/24\ngateway = 10.0.0.2",
            "colour = blue",
        ] {
            let (config, errors) = parse_config(FILE, line.as_bytes(), None);
            assert!(errors.len() == 1 && errors[0].contains(FILE), "{line}: {errors:?}");
            assert!(config.ntp.is_empty() && config.install.is_none(), "{line}");
        }
    }

    #[test]
    fn join_code_is_single_use() {
        let file = b"join = 10.0.0.1:7946\nwords = a b c d e f";
        let join_code = |stored: Option<&str>| {
            let stored = stored.map(|stored| BootConfig::parse(stored).0);
            parse_config(FILE, file, stored.as_ref()).0.join.map(|join| join.code)
        };
        let expected = Some("a b c d e f".to_owned());
        assert_eq!(join_code(None), expected, "first start");
        assert_eq!(
            join_code(Some("elpis.join=10.0.0.1:7946 elpis.words=mistyped")),
            expected,
            "code corrected before the node joined"
        );
        assert_eq!(join_code(Some("elpis.name=north")), None, "after a reset");
    }

    #[test]
    fn name_and_address_come_from_the_host() {
        assert_eq!(name_from_hostname("North.example.org", FILE).unwrap(), "north");
        assert!(name_from_hostname("my_host", FILE).unwrap_err().to_string().contains(FILE));
        let ip = |last: u8| IpAddr::from([10, 0, 0, last]);
        let assigned = [ip(1), ip(2)];
        assert_eq!(select_address(None, None, Some(ip(2)), &assigned), Some(ip(2)));
        assert_eq!(select_address(None, None, None, &assigned), Some(ip(1)));
        assert_eq!(
            select_address(Some(ip(3)), Some((ip(1), true)), Some(ip(2)), &assigned),
            None,
            "waits for the configured address"
        );
        assert_eq!(
            select_address(None, Some((ip(3), true)), Some(ip(2)), &assigned),
            None,
            "waits for the previous address"
        );
        assert_eq!(
            select_address(None, Some((ip(3), false)), Some(ip(2)), &assigned),
            Some(ip(2)),
            "the previous address did not return"
        );
        assert_eq!(
            select_address(None, Some((ip(3), false)), None, &assigned),
            None,
            "an existing node does not use an arbitrary interface"
        );
        assert_eq!(
            select_address(None, Some((ip(3), false)), None, &[ip(1)]),
            Some(ip(1)),
            "the only address is used"
        );
        assert_eq!(
            select_address(None, Some((ip(1), true)), Some(ip(2)), &assigned),
            Some(ip(1)),
            "the previous address is still assigned"
        );
        assert_eq!(select_address(None, None, Some(ip(2)), &[]), None);
    }
}
