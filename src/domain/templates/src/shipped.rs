//! The templates that are part of Elpis.

use crate::Template;
use std::sync::LazyLock;

/// Returns the text of a template whose last table is the shared one of network interfaces.
macro_rules! with_interfaces {
    ($path:literal) => {
        concat!(include_str!($path), include_str!("../shipped/parts/interfaces.yaml"))
    };
}

/// Policies refer to a template by its name, and to its checks and tables by theirs, so released names must not change.
const SOURCES: &[&str] = &[
    include_str!("../shipped/ping.yaml"),
    with_interfaces!("../shipped/snmp-device.yaml"),
    with_interfaces!("../shipped/switch-or-router.yaml"),
    with_interfaces!("../shipped/linux-snmp.yaml"),
    with_interfaces!("../shipped/windows-snmp.yaml"),
    include_str!("../shipped/ups.yaml"),
    include_str!("../shipped/linux-agent.yaml"),
    include_str!("../shipped/windows-agent.yaml"),
    include_str!("../shipped/web-site.yaml"),
    include_str!("../shipped/http-server.yaml"),
    include_str!("../shipped/https-server.yaml"),
    include_str!("../shipped/mail-server.yaml"),
    include_str!("../shipped/imap-server.yaml"),
    include_str!("../shipped/dns-server.yaml"),
    include_str!("../shipped/ssh-server.yaml"),
];

/// Returns the templates that are part of Elpis. Users can copy them, but not change them.
#[allow(clippy::expect_used, reason = "the texts are constants, and a test parses them")]
pub fn shipped() -> &'static [Template] {
    static TEMPLATES: LazyLock<Vec<Template>> = LazyLock::new(|| {
        SOURCES.iter().map(|source| Template::parse(source).expect("a shipped template is valid")).collect()
    });
    &TEMPLATES
}

#[cfg(test)]
mod tests;
