//! The settings that make a machine the poller of a remote site, instead of a node.

use super::servers::parse_host_port;

/// The keys of those settings.
pub(super) const KEYS: [&str; 4] = ["poller", "token", "proxy", "allow"];
/// What `allow` can permit, each with its option of `elpis poller`.
const PERMISSIONS: [(&str, &str); 2] =
    [("plugins", "--plugin-socket /run/elpis-plugin.sock"), ("remote-sessions", "--remote-sessions")];
const TOKEN_PREFIX: &str = "elpis_site_";

/// How a poller reaches its cluster, and what it lets the cluster do.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct PollerConfig {
    /// `elpis.poller=HOST:PORT,…`: consoles of the cluster. The port defaults to 443.
    servers: Vec<String>,
    /// `elpis.token=elpis_site_…`: the site's enrollment token.
    pub token: String,
    /// `elpis.proxy=http://HOST:PORT`; empty = none.
    proxy: String,
    /// `elpis.allow=plugins,remote-sessions`.
    allowed: Vec<(&'static str, &'static str)>,
}

impl std::fmt::Debug for PollerConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PollerConfig").field("servers", &self.servers).finish_non_exhaustive()
    }
}

/// Returns whether a value can be written to the `answers` file and to an environment file as it is.
fn is_word(value: &str) -> bool {
    !value.is_empty() && value.chars().all(|c| c.is_ascii_graphic() && !"'\"\\".contains(c))
}

fn split_list(value: &str) -> impl Iterator<Item = &str> {
    value.split([',', ' ']).filter(|part| !part.is_empty())
}

fn parse_server(text: &str) -> Option<String> {
    let address = text.trim_start_matches("https://").trim_end_matches('/');
    parse_host_port(address)
        .or_else(|| parse_host_port(&format!("{address}:443")))
        .map(|_| address.to_owned())
}

impl PollerConfig {
    /// Sets one of the [`KEYS`]. An error never repeats the value, which may be secret.
    pub(super) fn set(&mut self, key: &str, value: &str) -> Result<(), &'static str> {
        match (key, value) {
            ("poller", _) => {
                let servers: Option<_> = split_list(value).map(parse_server).collect();
                self.servers = servers.ok_or("expected the cluster's address, as HOST or HOST:PORT")?;
            }
            ("token", _) if value.starts_with(TOKEN_PREFIX) && is_word(value) => {
                value.clone_into(&mut self.token);
            }
            ("token", _) => return Err("expected the site's token, which starts with elpis_site_"),
            ("proxy", "none") => self.proxy.clear(),
            ("proxy", _) if value.starts_with("http://") && is_word(value) => {
                value.clone_into(&mut self.proxy);
            }
            ("proxy", _) => {
                return Err("expected http://HOST:PORT, with any quote in a password percent-encoded");
            }
            (_, "none") => self.allowed.clear(),
            _ => {
                let find = |name: &str| PERMISSIONS.into_iter().find(|(known, _)| *known == name);
                let allowed: Option<_> = split_list(value).map(find).collect();
                self.allowed = allowed.ok_or("expected plugins, remote-sessions, both, or none")?;
            }
        }
        Ok(())
    }

    /// Returns the settings if they make the machine a poller, and what is missing. The address or the token suffices,
    /// because a machine that has become a node cannot change any more.
    pub(super) fn finish(self) -> (Option<PollerConfig>, Option<&'static str>) {
        match (self.servers.is_empty(), self.token.is_empty()) {
            (true, true) if self == PollerConfig::default() => (None, None),
            (true, true) => (None, Some("elpis.proxy and elpis.allow need elpis.poller; ignored")),
            (true, false) => {
                (Some(self), Some("elpis.token without elpis.poller: add the cluster's address"))
            }
            (false, true) => {
                (Some(self), Some("elpis.poller without elpis.token: get one with `elpis site token SITE`"))
            }
            (false, false) => (Some(self), None),
        }
    }

    pub(super) fn to_options(&self) -> impl Iterator<Item = String> {
        let allowed = Vec::from_iter(self.allowed.iter().map(|(name, _)| *name));
        let values = [self.servers.join(","), self.token.clone(), self.proxy.clone(), allowed.join(",")];
        let given = KEYS.into_iter().zip(values).filter(|(_, value)| !value.is_empty());
        given.map(|(key, value)| format!("elpis.{key}={value}"))
    }

    /// Returns the environment file of the poller's unit. Only the networks in `plain` may send it reports, which have no TLS.
    #[must_use]
    pub fn environment(&self, plain: Option<&str>) -> String {
        let servers = self.servers.iter().map(|server| format!("--server {server}"));
        let allowed = self.allowed.iter().map(|(_, option)| (*option).to_owned());
        let reports =
            plain.map(|networks| format!("--tentacle-listen [::]:41121 --tentacle-from {networks}"));
        let options = Vec::from_iter(servers.chain(allowed).chain(reports)).join(" ");
        format!("ELPIS_POLLER='{options}'\nHTTPS_PROXY='{}'\n", self.proxy)
    }
}

#[cfg(test)]
mod tests {
    use crate::boot_config::{BootConfig, parse_file};

    #[test]
    fn a_file_makes_a_poller_whose_settings_are_stored() {
        let file = "poller = https://elpis.example.org/ 10.0.0.1:8443\ntoken = elpis_site_a_b\nallow = plugins, remote-sessions";
        let (config, errors) = BootConfig::from_options(&parse_file("elpis.txt", file.as_bytes()).unwrap());
        assert_eq!(BootConfig::parse(&config.to_options()), (config.clone(), errors));
        assert_eq!(
            config.poller.unwrap().environment(None),
            "ELPIS_POLLER='--server elpis.example.org --server 10.0.0.1:8443 --plugin-socket /run/elpis-plugin.sock \
             --remote-sessions'\nHTTPS_PROXY=''\n"
        );
    }

    #[test]
    fn invalid_settings_are_reported_without_their_values() {
        for (line, is_poller, expected) in [
            ("elpis.poller=a elpis.token=s3cret", true, "starts with elpis_site_"),
            (
                "elpis.poller=a elpis.token=elpis_site_1 elpis.proxy=http://u:s3cret'@b",
                true,
                "percent-encoded",
            ),
            ("elpis.poller=a elpis.token=elpis_site_1 elpis.allow=all", true, "expected plugins"),
            (
                "elpis.poller=a elpis.token=elpis_site_1 elpis.join=b:1 elpis.words=c",
                true,
                "a poller is no node",
            ),
            ("elpis.poller=a:99999 elpis.token=elpis_site_1", true, "the cluster's address"),
            ("elpis.poller=a:b:c elpis.token=elpis_site_1", true, "the cluster's address"),
            ("elpis.poller=--plugin-socket", false, "the cluster's address"),
            ("elpis.token=elpis_site_s3cret", true, "without elpis.poller"),
        ] {
            let (config, errors) = BootConfig::parse(line);
            assert_eq!(config.poller.is_some(), is_poller, "{line}");
            assert!(errors[0].contains(expected) && !errors.concat().contains("s3cret"), "{errors:?}");
        }
    }
}
