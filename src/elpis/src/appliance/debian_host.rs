//! Sets up the name and address of a node on a Debian host that the user manages (`make deb`). The hostname,
//! network and clock are not modified.

use super::join::hand_over;
use super::{ANSWERS, IDENTITY, LOOK, write_environment};
use crate::interfaces::addresses;
use anyhow::{Context, Result, bail, ensure};
use elpis_appliance::boot_config::{Address, Answers, FILE_MOST, in_file};
use elpis_appliance::identity::{Identity, is_name};
use std::fs::{self, File};
use std::io::{ErrorKind, Read};
use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// An address that is not local, used only for a route lookup. Nothing is sent to it (RFC 5737).
const ELSEWHERE: (Ipv4Addr, u16) = (Ipv4Addr::new(192, 0, 2, 1), 9);

/// Time to wait for the previous address to return. After that, the machine is assumed to have a new address,
/// provided that it has a default route.
const COMES_BACK: Duration = Duration::from_secs(60);

/// Writes the environment for the other units. An error in the configuration file aborts the first start;
/// later starts skip the invalid option.
pub(super) async fn setup(file: &Path) -> Result<()> {
    let name = file.display().to_string();
    let read = read(file).with_context(|| format!("cannot read {name}"))?;
    let known = Identity::read(Path::new(IDENTITY));
    let kept = match fs::read_to_string(ANSWERS) {
        Err(error) if error.kind() == ErrorKind::NotFound => None,
        kept => Some(Answers::parse(&kept.with_context(|| format!("cannot read {ANSWERS}"))?).0),
    };
    let before = kept.as_ref().and_then(|kept| kept.address).map(|address| address.ip);
    let (mut answers, wrong) = told(&name, &read, kept.as_ref());
    for text in &wrong {
        eprintln!("elpis: {text}");
    }
    ensure!(
        known.is_some() || wrong.is_empty(),
        "fix {name}, then run: systemctl restart elpis-setup elpis.target"
    );
    let identity = match known {
        Some(known) => known,
        None => {
            let host = nix::unistd::gethostname()?;
            let own = || name_of(&host.to_string_lossy(), &name);
            let wanted = answers.name.clone().map_or_else(own, Ok)?;
            Identity::read_or_make(Path::new(IDENTITY), Some(&wanted))?
        }
    };
    if answers.name.is_some_and(|name| name != identity.name) {
        eprintln!("elpis: {name}: this node is named {} and cannot be renamed", identity.name);
    }
    answers.name = Some(identity.name.clone());
    let wanted = answers.address.map(|address| address.ip);
    let begin = Instant::now();
    let ip = loop {
        let waits = begin.elapsed() < COMES_BACK;
        match choose(wanted, before.map(|before| (before, waits)), routed(), &addresses()) {
            Some(ip) => break ip,
            None => sleep(LOOK).await,
        }
    };
    // Persist the address, because another interface may come first after the next boot. The prefix length is
    // irrelevant, because Elpis does not configure this network.
    answers.address =
        Some(answers.address.unwrap_or(Address { ip, prefix: 24, gateway: None, dns: [None; 3] }));
    hand_over(Path::new(ANSWERS), answers.options().as_bytes())?;
    write_environment(&identity.name, ip, wanted.is_none(), &answers)?;
    println!("{} at {ip}", identity.name);
    Ok(())
}

/// Reads the configuration file. A missing file counts as empty.
fn read(file: &Path) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    match File::open(file) {
        Ok(file) => file.take(FILE_MOST as u64 + 1).read_to_end(&mut bytes).map(|_| bytes),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(bytes),
        Err(error) => Err(error),
    }
}

/// Parses the configuration file called `name`, and returns the configuration and its errors. `stored` is the
/// configuration from an earlier start.
fn told(name: &str, bytes: &[u8], kept: Option<&Answers>) -> (Answers, Vec<String>) {
    let (mut answers, mut wrong) = match in_file(name, bytes) {
        Ok(said) => Answers::read(&said),
        Err(why) => (Answers::default(), vec![why]),
    };
    let gateway = answers.address.as_ref().is_some_and(|address| address.gateway.is_some());
    let theirs = [
        answers.install.is_some(),
        !answers.ntp.is_empty(),
        answers.logs.is_some(),
        answers.updates.is_some(),
        !answers.ssh.is_empty(),
        answers.timezone.is_some(),
    ];
    if gateway || theirs.contains(&true) {
        wrong.push(format!(
            "{name}: install, ntp, logs, updates, ssh, timezone and gateway are for the appliance \
             only: configure them on the host"
        ));
    }
    // Join codes are single-use, so a node that was reset ignores the code that it already used.
    if kept.is_some_and(|kept| kept.join.is_none()) {
        answers.join = None;
    }
    (Answers { install: None, ntp: Vec::new(), logs: None, updates: None, ssh: Vec::new(), ..answers }, wrong)
}

/// Derives the node name from the first label of the hostname, if that is a valid name.
fn name_of(host: &str, file: &str) -> Result<String> {
    let name = host.split('.').next().unwrap_or_default().to_ascii_lowercase();
    if !is_name(&name) || name == "localhost" {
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
fn choose(
    wanted: Option<Ipv4Addr>,
    before: Option<(Ipv4Addr, bool)>,
    routed: Option<Ipv4Addr>,
    has: &[Ipv4Addr],
) -> Option<Ipv4Addr> {
    let there = |ip: &Ipv4Addr| has.contains(ip);
    match (wanted, before) {
        (Some(wanted), _) => Some(wanted).filter(there),
        (None, Some((before, true))) => Some(before).filter(there),
        // An existing node must not move to an arbitrary interface.
        (None, Some((before, false))) => {
            let only = (has.len() == 1).then(|| has[0]);
            Some(before).filter(there).or_else(|| routed.filter(there)).or(only)
        }
        (None, None) => routed.filter(there).or_else(|| has.first().copied()),
    }
}

/// Returns the source address that this machine would use for outgoing traffic. Nothing is sent.
fn routed() -> Option<Ipv4Addr> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok()?;
    socket.connect(ELSEWHERE).ok()?;
    match socket.local_addr().ok()?.ip() {
        IpAddr::V4(ip) => Some(ip),
        IpAddr::V6(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = "/etc/elpis/elpis.txt";

    #[test]
    fn a_file_says_what_concerns_the_node_alone() {
        let (answers, wrong) =
            told(FILE, b"name = north\naddress = 10.0.0.1/24\njoin = a:7946\nwords = a b c d e f", None);
        assert!(wrong.is_empty(), "{wrong:?}");
        assert_eq!(answers.options().lines().count(), 4);
        for line in [
            "ntp = a",
            "logs = a:1",
            "install = auto",
            "address = 10.0.0.1/24\ngateway = 10.0.0.2",
            "colour = blue",
        ] {
            let (answers, wrong) = told(FILE, line.as_bytes(), None);
            assert!(wrong.len() == 1 && wrong[0].contains(FILE), "{line}: {wrong:?}");
            assert!(answers.ntp.is_empty() && answers.install.is_none(), "{line}");
        }
    }

    #[test]
    fn words_are_good_once() {
        let file = b"join = 10.0.0.1:7946\nwords = a b c d e f";
        let joins = |kept: Option<&str>| {
            let kept = kept.map(|kept| Answers::parse(kept).0);
            told(FILE, file, kept.as_ref()).0.join.map(|join| join.words)
        };
        let words = Some("a b c d e f".to_owned());
        assert_eq!(joins(None), words, "first start");
        assert_eq!(
            joins(Some("elpis.join=10.0.0.1:7946 elpis.words=mistyped")),
            words,
            "code corrected before the node joined"
        );
        assert_eq!(joins(Some("elpis.name=north")), None, "after a reset");
    }

    #[test]
    fn names_and_addresses_are_the_machines() {
        assert_eq!(name_of("North.example.org", FILE).unwrap(), "north");
        assert!(name_of("my_host", FILE).unwrap_err().to_string().contains(FILE));
        let ip = |last| Ipv4Addr::new(10, 0, 0, last);
        let has = [ip(1), ip(2)];
        assert_eq!(choose(None, None, Some(ip(2)), &has), Some(ip(2)));
        assert_eq!(choose(None, None, None, &has), Some(ip(1)));
        assert_eq!(
            choose(Some(ip(3)), Some((ip(1), true)), Some(ip(2)), &has),
            None,
            "waits for the configured address"
        );
        assert_eq!(
            choose(None, Some((ip(3), true)), Some(ip(2)), &has),
            None,
            "waits for the previous address"
        );
        assert_eq!(
            choose(None, Some((ip(3), false)), Some(ip(2)), &has),
            Some(ip(2)),
            "the previous address did not return"
        );
        assert_eq!(
            choose(None, Some((ip(3), false)), None, &has),
            None,
            "an existing node does not use an arbitrary interface"
        );
        assert_eq!(
            choose(None, Some((ip(3), false)), None, &[ip(1)]),
            Some(ip(1)),
            "the only address is used"
        );
        assert_eq!(
            choose(None, Some((ip(1), true)), Some(ip(2)), &has),
            Some(ip(1)),
            "the previous address is still assigned"
        );
        assert_eq!(choose(None, None, Some(ip(2)), &[]), None);
    }
}
