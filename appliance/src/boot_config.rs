//! Boot configuration: the `elpis.*` options of the kernel command line. The same options can come from a
//! file on a USB drive, from cloud-init's volume, and from the `answers` file on the state disk, which the installer and the status
//! screen write.

use crate::encryption::UnlockMethod;
use crate::identity::is_valid_name;
use crate::install_target::{InstallTarget, parse_install_target};
use crate::network::Network;
use crate::settings::is_setting;
use elpis_node_api::RoleSelection;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;

mod cloud_init;
mod poller;
mod servers;
mod ssh;
pub use cloud_init::{MAX_SEED_BYTES, Seed};
pub use poller::PollerConfig;
pub use servers::{LogServer, TimeServer, chrony_sources};
pub use ssh::{SshKey, authorized_keys};

/// Boot configuration of the machine. Every option is optional, so the first boot never prompts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BootConfig {
    /// `elpis.name=`: the node name.
    pub name: Option<String>,
    /// `elpis.address=10.0.0.1/24` and the other network settings.
    pub network: Network,
    /// `elpis.timezone=Europe/Berlin`: time zone for agents' local timestamps and for cron expressions.
    /// Defaults to UTC.
    pub timezone: Option<String>,
    /// `elpis.plain=10.0.0.0/8,…`: networks from which agents may connect without TLS; `none` clears the
    /// list.
    pub plain: Option<String>,
    /// `elpis.ntp=10.0.0.1,nts:time.example.org`: NTP servers to use instead of those from DHCP and Debian's
    /// pool. The `nts:` prefix requires authenticated responses; `none` clears the list.
    pub ntp: Vec<TimeServer>,
    /// `elpis.logs=HOST:PORT` or `elpis.logs=HOST:PORT,SHA256`: log server to which the journal is forwarded;
    /// `none` disables forwarding.
    pub logs: Option<LogServer>,
    /// `elpis.updates=https://HOST/elpis.iso`: URL from which a newer image is downloaded when an operator
    /// requests an update; `none` clears the URL.
    pub updates: Option<String>,
    /// `elpis.ssh=KEY,…`: public keys that may log in as root over SSH. Without keys, SSH is disabled. The
    /// keys are stored in a file that root owns, never in the `answers` file, which the node daemon owns.
    pub ssh: Vec<SshKey>,
    /// `elpis.join=HOST:PORT` and `elpis.words=a-b-c-d-e-f`: the cluster to join. Without these options, the
    /// node forms its own cluster.
    pub join: Option<JoinTarget>,
    /// `elpis.roles=data-server,console`: roles that the node requests when it becomes a member; `all` is the
    /// default. Later role changes in the cluster take precedence.
    pub roles: Option<RoleSelection>,
    /// `elpis.database=external`: instead of forming a cluster with its own database (`built-in`), the node waits for
    /// `elpis cluster init --database-url`.
    pub has_external_database: bool,
    /// `elpis.poller=HOST:PORT` and its other settings: the machine is a site's poller, and no node.
    pub poller: Option<PollerConfig>,
    /// `elpis.install=vda`, `elpis.install=vda,erase` or `elpis.install=auto`: the disk to install on. The
    /// machine powers off afterwards. Adding `elpis.encrypt=tpm` encrypts the state on the disk.
    /// `elpis.encrypt=passphrase` needs interactive input, so the screen explains how to enter the
    /// passphrase.
    pub install: Option<InstallTarget>,
}

/// A cluster to join.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinTarget {
    /// Host and port of a cluster member.
    pub address: String,
    /// The join code: six words, separated by spaces.
    pub code: String,
}

const KNOWN_OPTIONS: &str = "name, port, bond, vlan, address, gateway, dns, search, routes, timezone, plain, ntp, \
    logs, updates, ssh, join, words, roles, database, poller, token, proxy, allow, install, encrypt";
/// Maximum size of a user-supplied configuration file, in bytes.
pub const MAX_FILE_BYTES: usize = 16 << 10;
/// Options that the initrd and the kernel consume, and that are ignored here.
const IGNORED_OPTIONS: [&str; 4] = ["elpis.roothash", "elpis.offset", "elpis.from", "elpis.test"];

/// An unvalidated option with its source location, which is used as the prefix of error messages.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RawOption {
    location: String,
    key: String,
    value: String,
}

impl RawOption {
    /// Creates an option from a key and a value as users write them in files.
    fn written(location: &str, key: &str, value: &str) -> RawOption {
        let key = key.trim();
        let key = key.strip_prefix("elpis.").unwrap_or(key);
        let words: Vec<&str> = value.split_whitespace().collect();
        let value = match key {
            "words" => words.join("-"),
            "plain" | "ntp" | "logs" | "dns" | "roles" => {
                words.join(" ").replace(", ", ",").replace(" ,", ",")
            }
            _ => words.join(" "),
        };
        RawOption { location: format!("{location}: "), key: format!("elpis.{key}"), value }
    }
}

/// Decodes a file as any editor saves it, and gives it Unix line ends.
fn decode(bytes: &[u8]) -> String {
    // Only comments have letters outside ASCII, so an unclear encoding does no harm.
    let text = elpis_text::decode_file(bytes)
        .map_or_else(|_| elpis_text::decode(bytes).into_owned(), |(text, _)| text);
    text.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n")
}

/// Extracts the `elpis.*` options from a kernel command line, or from a file in the same format.
#[must_use]
pub fn parse_command_line(text: &str) -> Vec<RawOption> {
    let options = text.split_whitespace().filter(|option| option.starts_with("elpis."));
    let parse_option = |option: &str| {
        let (key, value) = option.split_once('=').unwrap_or((option, ""));
        RawOption { location: String::new(), key: key.to_owned(), value: value.to_owned() }
    };
    options.map(parse_option).collect()
}

/// Extracts the options from the user-written file called `name`, which has one option per line, such as
/// `name = north`. The `elpis.` prefix is optional, and `#` starts a comment.
///
/// # Errors
/// If the file is too large or is not text.
pub fn parse_file(name: &str, bytes: &[u8]) -> Result<Vec<RawOption>, String> {
    if bytes.len() > MAX_FILE_BYTES {
        return Err(format!("{name} is larger than {MAX_FILE_BYTES} bytes and was ignored"));
    }
    let text = decode(bytes);
    if text.contains('\0') {
        return Err(format!("{name} is not plain text and was ignored: save it as UTF-8"));
    }
    let lines = (1..).zip(text.lines().map(str::trim));
    let parse_line = |(number, line): (usize, &str)| {
        let (key, value) = line.split_once('=').unwrap_or((line, ""));
        RawOption::written(&format!("{name}, line {number}"), key, value)
    };
    Ok(lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#')).map(parse_line).collect())
}

impl BootConfig {
    /// Returns whether the machine joins as a witness, and therefore never forms a cluster of its own.
    #[must_use]
    pub fn is_witness(&self) -> bool {
        self.roles.as_ref().is_some_and(|roles| roles.is_witness)
    }

    /// Parses a kernel command line. Invalid options are skipped and returned as error messages.
    #[must_use]
    pub fn parse(line: &str) -> (BootConfig, Vec<String>) {
        BootConfig::from_options(&parse_command_line(line))
    }

    /// Builds the configuration from options. If an option is repeated, the last one wins. Invalid options
    /// are skipped and returned as error messages.
    #[must_use]
    pub fn from_options(options: &[RawOption]) -> (BootConfig, Vec<String>) {
        let (mut config, mut errors) = (BootConfig::default(), Vec::new());
        let (mut address, mut code, mut poller) = (None, None, PollerConfig::default());
        let (mut encrypt, mut invalid_encrypt) = (None, false);
        for RawOption { location, key, value } in options {
            let value = value.as_str();
            let before = errors.len();
            let name = key.strip_prefix("elpis.").unwrap_or(key);
            match key.as_str() {
                "elpis.name" if is_valid_name(value) => config.name = Some(value.to_owned()),
                "elpis.name" => errors.push(format!(
                    "elpis.name={value}: a name may contain only lowercase letters, digits and \
                     hyphens; using a generated name"
                )),
                "elpis.join"
                    if value.rsplit_once(':').is_some_and(|(host, port)| {
                        !host.is_empty()
                            && !host.contains(char::is_whitespace)
                            && port.parse::<u16>().is_ok_and(|port| port > 0)
                    }) =>
                {
                    address = Some(value.to_owned());
                }
                "elpis.join" => {
                    errors.push(format!("elpis.join={value}: expected HOST:PORT of a cluster member"));
                }
                _ if is_setting(name) => {
                    // These belong to the static address that DHCP replaces.
                    if matches!((name, value), ("address", "dhcp" | "dhcp-keep"))
                        && config.network.static_address().is_some()
                    {
                        (config.network.gateways, config.network.dns) = (Vec::new(), Vec::new());
                    }
                    errors.extend(config.set(name, value).err().map(|why| match name {
                        // The value could be a private key.
                        "ssh" => format!("{key}: {why}"),
                        _ => format!("{key}={value}: {why}; ignored"),
                    }));
                }
                _ if poller::KEYS.contains(&name) => {
                    errors.extend(poller.set(name, value).err().map(|why| format!("{key}: {why}; ignored")));
                }
                "elpis.roles" => match value.parse::<RoleSelection>() {
                    Ok(selection) => config.roles = Some(selection).filter(|selection| !selection.is_all()),
                    Err(why) => errors.push(format!("elpis.roles={value}: {why}; using all roles")),
                },
                "elpis.database" if matches!(value, "external" | "built-in") => {
                    config.has_external_database = value == "external";
                }
                // The value is not repeated, because it may be a URL with a password.
                "elpis.database" => errors.push("elpis.database: expected external or built-in".to_owned()),
                "elpis.install" => match parse_install_target(&value.replace(',', " ")) {
                    Ok(choice) => config.install = Some(choice),
                    Err(_) => errors.push(format!(
                        "elpis.install={value}: expected a disk, such as vda or vda,erase, or auto"
                    )),
                },
                "elpis.encrypt" if value == "tpm" => encrypt = Some(UnlockMethod::Tpm),
                "elpis.encrypt" if value == "passphrase" => encrypt = Some(UnlockMethod::Passphrase),
                "elpis.encrypt" => {
                    invalid_encrypt = true;
                    errors.push(format!(
                        "elpis.encrypt={value}: expected tpm or passphrase; installation skipped"
                    ));
                }
                "elpis.words" => code = Some(value.replace(['-', '_', ','], " ")),
                other if IGNORED_OPTIONS.contains(&other) => {}
                other => errors.push(format!("{other}: unknown option; valid: {KNOWN_OPTIONS}")),
            }
            errors[before..].iter_mut().for_each(|text| text.insert_str(0, location));
        }
        errors.extend(config.network.remove_conflicts().iter().map(|conflict| format!("elpis.{conflict}")));
        match (&mut config.install, encrypt) {
            // Never install unencrypted if encryption was requested with an invalid value.
            (install, _) if invalid_encrypt => *install = None,
            (Some(install), Some(unlock)) => install.encrypt = Some(unlock),
            (None, Some(_)) => {
                errors.push(
                    "elpis.encrypt without elpis.install: encryption can only be enabled during \
                     installation"
                        .to_owned(),
                );
            }
            (_, None) => {}
        }
        match (address, code) {
            (Some(address), Some(code)) => config.join = Some(JoinTarget { address, code }),
            (Some(_), None) => {
                errors.push("elpis.join without elpis.words: both are required to join a cluster".to_owned());
            }
            (None, Some(_)) => {
                errors.push("elpis.words without elpis.join: both are required to join a cluster".to_owned());
            }
            (None, None) => {}
        }
        let missing;
        (config.poller, missing) = poller.finish();
        errors.extend(missing.map(str::to_owned));
        if config.poller.is_some()
            && (config.join.is_some() || config.roles.is_some() || config.has_external_database)
        {
            errors.push(
                "elpis.join, elpis.roles and elpis.database are ignored, because a poller is no node"
                    .to_owned(),
            );
        }
        (config, errors)
    }

    /// Sets one of the [settings](crate::settings::SETTINGS) that can change while the machine runs.
    pub(crate) fn set(&mut self, key: &str, value: &str) -> Result<(), String> {
        let text = |is_valid: bool, expected: &str| match is_valid {
            true => Ok(Some(value.to_owned())),
            false => Err(format!("expected {expected}")),
        };
        match (key, value) {
            ("timezone", "UTC") => self.timezone = None,
            ("timezone", _) => {
                self.timezone = text(is_timezone_name(value), "a time zone name, such as Europe/Berlin")?;
            }
            ("plain", "none") => self.plain = None,
            ("plain", _) => {
                let is_valid = value.split(',').all(|part| parse_network(part).is_some());
                self.plain = text(is_valid, "a list of networks, such as 10.0.0.0/8,192.168.1.0/24")?;
            }
            ("ntp", "none") => self.ntp.clear(),
            ("ntp", _) => {
                self.ntp = TimeServer::parse_list(value).ok_or_else(|| {
                    format!(
                        "expected names or IP addresses of up to {} servers, such as 10.0.0.1,nts:time.example.org",
                        TimeServer::MAX_COUNT
                    )
                })?;
            }
            ("logs", "none") => self.logs = None,
            ("logs", _) => self.logs = Some(value.parse()?),
            ("updates", "none") => self.updates = None,
            ("updates", _) => {
                let expected = "an image URL without a user name or password, such as https://HOST/elpis.iso";
                self.updates = text(servers::is_update_url(value), expected)?;
            }
            ("ssh", _) => self.ssh = SshKey::parse_list(value)?,
            _ => self.network.set(key, value)?,
        }
        Ok(())
    }

    /// Returns each of the [settings](crate::settings::SETTINGS) with its value, which is empty for the default.
    #[must_use]
    pub fn values(&self) -> Vec<(String, String)> {
        let ssh = ("ssh", authorized_keys(&self.ssh).trim_end().replace('\n', ","));
        let others =
            self.service_values().into_iter().chain([ssh]).map(|(key, value)| (key.to_owned(), value));
        self.network.values().into_iter().chain(others).collect()
    }

    fn service_values(&self) -> [(&'static str, String); 5] {
        [
            ("timezone", self.timezone.clone().unwrap_or_default()),
            ("plain", self.plain.clone().unwrap_or_default()),
            ("ntp", self.ntp.iter().map(TimeServer::to_option).collect::<Vec<_>>().join(",")),
            ("logs", self.logs.as_ref().map(LogServer::to_string).unwrap_or_default()),
            ("updates", self.updates.clone().unwrap_or_default()),
        ]
    }

    /// Formats the configuration as options, one per line, for the `answers` file. The install target and the
    /// SSH keys are omitted.
    #[must_use]
    pub fn to_options(&self) -> String {
        let mut lines = Vec::new();
        if let Some(name) = &self.name {
            lines.push(format!("elpis.name={name}"));
        }
        lines.extend(self.network.to_options().lines().map(str::to_owned));
        let values = self.service_values().into_iter().filter(|(_, value)| !value.is_empty());
        lines.extend(values.map(|(key, value)| format!("elpis.{key}={value}")));
        lines.extend(self.roles.as_ref().map(|roles| format!("elpis.roles={roles}")));
        lines.extend(self.has_external_database.then(|| "elpis.database=external".to_owned()));
        lines.extend(self.poller.iter().flat_map(PollerConfig::to_options));
        if let Some(join) = &self.join {
            lines.push(format!("elpis.join={}", join.address));
            lines.push(format!("elpis.words={}", join.code.replace(' ', "-")));
        }
        lines.into_iter().map(|line| line + "\n").collect()
    }
}

/// Parses a network in CIDR notation, such as `10.0.0.0/8`.
#[must_use]
pub fn parse_network(text: &str) -> Option<(IpAddr, u8)> {
    let (address, bits) = text.split_once('/')?;
    let (address, bits): (IpAddr, u8) = (address.parse().ok()?, bits.parse().ok()?);
    let max_bits = if address.is_ipv4() { 32 } else { 128 };
    (bits <= max_bits).then_some((address, bits))
}

/// Returns whether `text` has the syntax of a tz database name. Does not check that the zone is installed.
fn is_timezone_name(text: &str) -> bool {
    let part = |part: &str| {
        part.starts_with(|c: char| c.is_ascii_uppercase())
            && part.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '+'))
    };
    text.len() <= 60 && text.split('/').all(part)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_only_elpis_options() {
        let line = "console=ttyS0 elpis.roothash=ab12 elpis.name=north elpis.join=10.0.0.1:7946 \
                    elpis.words=a-b-c-d-e-f quiet";
        let (config, errors) = BootConfig::parse(line);
        assert!(errors.is_empty(), "{errors:?}");
        assert_eq!(config.name.as_deref(), Some("north"));
        let join = config.join.unwrap_or_else(|| panic!("the join target is missing"));
        assert_eq!((join.address.as_str(), join.code.as_str()), ("10.0.0.1:7946", "a b c d e f"));
        assert_eq!(BootConfig::parse("quiet"), (BootConfig::default(), Vec::new()));
    }

    #[test]
    fn options_round_trip() {
        let line = "elpis.name=north elpis.address=10.9.0.1/24 elpis.gateway=10.9.0.254 elpis.dns=10.9.0.53,fd00::53 \
                    elpis.timezone=Europe/Berlin elpis.plain=10.0.0.0/8 elpis.roles=console,data-server \
                    elpis.ntp=10.0.0.1,nts:time.example.org elpis.logs=log.example.org:6514 elpis.join=10.0.0.1:7946 elpis.words=a-b-c-d-e-f elpis.from=disk";
        let (config, errors) = BootConfig::parse(line);
        assert!(errors.is_empty(), "{errors:?}");
        assert_eq!(BootConfig::parse(&config.to_options()), (config.clone(), Vec::new()));
        let (again, _) = BootConfig::parse(&format!("{line} elpis.install=vda,erase"));
        assert_eq!(again.install, Some(InstallTarget { disk: "vda".into(), erase: true, encrypt: None }));
        assert_eq!(again.to_options(), config.to_options(), "the install target is not persisted");
        let (later, _) = BootConfig::parse(&format!("{line}\nelpis.name=south\n"));
        assert_eq!(later.name.as_deref(), Some("south"), "the last option wins");
    }

    #[test]
    fn parses_and_resets_roles() {
        let roles = |text: &str| BootConfig::from_options(&parse_file("elpis.txt", text.as_bytes()).unwrap());
        let (config, errors) = roles("roles = data-server, console");
        assert_eq!((config.to_options().as_str(), errors), ("elpis.roles=data-server,console\n", vec![]));
        assert_eq!(roles("database = external").0.to_options(), "elpis.database=external\n");
        assert!(BootConfig::parse(&roles("roles=witness").0.to_options()).0.is_witness());
        assert_eq!(roles("roles=none").0.to_options(), "elpis.roles=none\n");
        assert_eq!(roles("roles=no-database").0.to_options(), "elpis.roles=all,no-database\n");
        assert_eq!(roles("roles=none\nroles=all").0, BootConfig::default());
        let (config, errors) = roles("roles=web");
        assert_eq!(config.roles, None);
        assert!(
            errors[0].starts_with("elpis.txt, line 1: elpis.roles=web: \"web\" is not a selectable role"),
            "{errors:?}"
        );
    }

    #[test]
    fn applies_encrypt_option_to_install_target() {
        for (line, unlock) in [
            ("elpis.install=auto", None),
            ("elpis.encrypt=tpm elpis.install=auto", Some(UnlockMethod::Tpm)),
            ("elpis.install=auto elpis.encrypt=passphrase", Some(UnlockMethod::Passphrase)),
        ] {
            let (config, errors) = BootConfig::parse(line);
            assert!(errors.is_empty(), "{errors:?}");
            assert_eq!(config.install.map(|choice| choice.encrypt), Some(unlock), "{line}");
        }
    }

    #[test]
    fn parses_user_written_file() {
        let file = b"\xef\xbb\xbf# north\r\nname = north\r\n\r\nelpis.address=10.9.0.1/24\r\ncolour = blue\r\n\
                     words = a b c d e f\r\njoin=10.0.0.1:7946\nplain = 10.0.0.0/8, 192.168.0.0/16\nntp=here there\nname";
        let options = parse_file("elpis.txt", file).unwrap();
        let (config, errors) = BootConfig::from_options(&options);
        assert_eq!(errors.len(), 3, "{errors:?}");
        assert_eq!(
            errors[0],
            format!("elpis.txt, line 5: elpis.colour: unknown option; valid: {KNOWN_OPTIONS}")
        );
        assert!(errors[1].starts_with("elpis.txt, line 9: elpis.ntp=here there: "), "{errors:?}");
        assert!(errors[2].starts_with("elpis.txt, line 10: elpis.name=: a name"), "{errors:?}");
        assert_eq!(config.name.as_deref(), Some("north"));
        assert_eq!(config.join.map(|join| join.code).as_deref(), Some("a b c d e f"));
        assert_eq!(config.plain.as_deref(), Some("10.0.0.0/8,192.168.0.0/16"));
        assert!(config.network.static_address().is_some() && config.ntp.is_empty());
        let resets = parse_command_line(
            "elpis.gateway=10.9.0.254 elpis.address=dhcp elpis.plain=none elpis.ntp=a elpis.ntp=none",
        );
        let (cleared, errors) = BootConfig::from_options(&[options.clone(), resets].concat());
        assert_eq!(
            (errors.len(), cleared.network, cleared.plain, cleared.ntp),
            (3, Network::default(), None, vec![])
        );
        let all = [options, parse_command_line("elpis.name=south quiet")].concat();
        assert_eq!(BootConfig::from_options(&all).0.name.as_deref(), Some("south"), "the last option wins");
        assert!(parse_file("elpis.txt", b"PK\x03\x04\0\0").unwrap_err().contains("UTF-8"));
        assert!(parse_file("elpis.txt", &[b'#'; MAX_FILE_BYTES + 1]).unwrap_err().contains("larger"));
        assert_eq!(parse_file("elpis.txt", b""), Ok(Vec::new()));
    }

    #[test]
    fn reads_a_file_as_any_editor_saves_it() {
        let text = "# Büro\r\nname = north\r\n";
        let utf16 =
            |text: &str, unit: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(unit).collect::<Vec<u8>>();
        for file in [
            b"# office\rname = north\r".to_vec(),
            b"# B\xfcro\nname = north".to_vec(),
            b"# \xf1\xe5\xf0\xe2\xe5\xf0\nname = north".to_vec(),
            utf16(&format!("\u{feff}{text}"), u16::to_le_bytes),
            utf16(&format!("\u{feff}{text}"), u16::to_be_bytes),
            utf16(text, u16::to_le_bytes),
        ] {
            let expected = RawOption::written("elpis.txt, line 2", "name", "north");
            assert_eq!(parse_file("elpis.txt", &file), Ok(vec![expected]), "{file:?}");
        }
    }

    #[test]
    fn time_servers_generate_chrony_sources() {
        let (config, errors) = BootConfig::parse("elpis.ntp=10.0.0.1,nts:time.example.org,fd00::1");
        assert!(errors.is_empty(), "{errors:?}");
        assert_eq!(
            chrony_sources(&config.ntp, "10.0.0.2"),
            "server 10.0.0.1 iburst\nserver time.example.org iburst nts\nserver fd00::1 iburst\n"
        );
        assert!(chrony_sources(&[], "").starts_with("pool "));
        assert!(chrony_sources(&[], "10.0.0.2 a;b").starts_with("server 10.0.0.2 iburst\npool "));
    }

    #[test]
    fn reports_invalid_options() {
        for (line, expected) in [
            ("elpis.name=No", "lowercase letters"),
            ("elpis.join=10.0.0.1", "HOST:PORT"),
            ("elpis.join=10.0.0.1:0 elpis.words=a", "HOST:PORT"),
            ("elpis.join=10.0.0.1:1", "without elpis.words"),
            ("elpis.words=a", "without elpis.join"),
            ("elpis.address=10.0.0.1", "prefix length"),
            ("elpis.address=127.0.0.1/8", "prefix length"),
            ("elpis.address=10.0.0.1/33", "prefix length"),
            ("elpis.gateway=here", "IPv4 address"),
            ("elpis.dns=here", "up to three IP addresses"),
            ("elpis.timezone=../../etc/passwd", "a time zone name"),
            ("elpis.plain=10.0.0.0", "a list of networks"),
            ("elpis.plain=10.0.0.0/33", "a list of networks"),
            ("elpis.plain=10.0.0.0/8,", "a list of networks"),
            ("elpis.ntp=", "up to 8 servers"),
            ("elpis.ntp=a,,b", "up to 8 servers"),
            ("elpis.ntp=a\\nallow", "up to 8 servers"),
            ("elpis.ntp=a,b,c,d,e,f,g,h,i", "up to 8 servers"),
            ("elpis.gateway=10.0.0.1", "needs a static address"),
            ("elpis.install=", "expected a disk"),
            ("elpis.install=vda,now", "expected a disk"),
            ("elpis.encrypt=tpm", "without elpis.install"),
            ("elpis.install=auto elpis.encrypt=yes", "installation skipped"),
            ("elpis.other=a", "unknown option"),
        ] {
            let (config, errors) = BootConfig::parse(line);
            assert!(errors.iter().any(|text| text.contains(expected)), "{line}: {errors:?}");
            assert_eq!(config, BootConfig::default(), "{line}");
        }
    }
}
