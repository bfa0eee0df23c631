//! The options of the Monitoring Plugins whose values are secret, from the `--help` of version 2.3.3.

use crate::Check;

/// What is known about the plugin that gets some arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Plugin {
    /// One of the Monitoring Plugins.
    Known(&'static Options),
    /// Another plugin with `snmp` in its name.
    Snmp,
    /// Any other plugin.
    Other,
    /// Its name is not available, so whatever is secret for any plugin counts.
    Unnamed,
}

impl Plugin {
    /// Returns the plugin with this name.
    pub fn named(name: &str) -> Plugin {
        match KNOWN.iter().find(|options| options.plugins.contains(&name)) {
            Some(options) => Plugin::Known(options),
            None if name.is_empty() => Plugin::Unnamed,
            None if name.to_ascii_lowercase().contains("snmp") => Plugin::Snmp,
            None => Plugin::Other,
        }
    }

    /// Returns the plugin that a check runs.
    pub fn of(check: &Check) -> Plugin {
        Plugin::named(check.parameter("plugin"))
    }

    /// Returns the options that the plugin may have.
    pub(super) fn options(self) -> &'static [Options] {
        match self {
            Plugin::Known(options) => std::slice::from_ref(options),
            Plugin::Unnamed => KNOWN,
            Plugin::Snmp | Plugin::Other => &[],
        }
    }
}

/// What an option's value is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Content {
    /// A password or a community.
    Password,
    /// Lines that are sent to the server.
    Lines,
    /// The body of a request.
    Body,
    /// Another command line.
    Command,
}

/// The secret options that some plugins share.
#[derive(Debug, PartialEq, Eq)]
pub struct Options {
    plugins: &'static [&'static str],
    /// The short options without a value, which another can follow in the same word.
    flags: &'static str,
    /// The short name, the long name and the content of each.
    secrets: &'static [(char, &'static str, Content)],
    /// The options that are followed by a database, a user and a password.
    logins: &'static [&'static str],
}

const fn options(
    plugins: &'static [&'static str],
    flags: &'static str,
    secrets: &'static [(char, &'static str, Content)],
) -> Options {
    Options { plugins, flags, secrets, logins: &[] }
}

const COMMUNITY: (char, &str, Content) = ('C', "community", Content::Password);

static KNOWN: &[Options] = &[
    options(
        &[
            "check_clamd",
            "check_ftp",
            "check_imap",
            "check_jabber",
            "check_nntp",
            "check_nntps",
            "check_pop",
            "check_simap",
            "check_spop",
            "check_ssmtp",
            "check_tcp",
            "check_udp",
        ],
        "v46EASj",
        &[('s', "send", Content::Lines), ('q', "quit", Content::Lines)],
    ),
    options(&["check_curl", "check_http"], "v46DnlLNEB", &[('P', "post", Content::Body)]),
    options(&["check_nt"], "u", &[('s', "secret", Content::Password)]),
    options(
        &["check_smtp"],
        "v46LSq",
        &[('P', "authpass", Content::Password), ('C', "command", Content::Lines)],
    ),
    options(&["check_by_ssh"], "v1246fqU", &[('C', "command", Content::Command)]),
    options(
        &["check_ifoperstatus", "check_ifstatus", "check_snmp"],
        "nvO46I",
        &[COMMUNITY, ('A', "authpasswd", Content::Password), ('X', "privpasswd", Content::Password)],
    ),
    options(&["check_breeze", "check_hpjd"], "D", &[COMMUNITY]),
    options(&["check_ldap", "check_ldaps"], "v2346TS", &[('P', "pass", Content::Password)]),
    options(
        &["check_disk_smb", "check_mysql", "check_mysql_query", "check_pgsql", "check_radius"],
        "vnS",
        &[('p', "password", Content::Password)],
    ),
    Options { logins: &["--cache", "--tablespace"], ..options(&["check_oracle"], "", &[]) },
    options(&["check_ntp_peer", "check_ntp_time", "check_procs", "check_time"], "", &[]),
    options(
        &["check_cluster", "check_dummy", "check_nwstat", "check_real", "check_ssh", "check_ups"],
        "",
        &[],
    ),
];

impl Options {
    /// Returns the content of the secret option in a word, and where its value starts; `None` = in the next word.
    fn option_in(&self, word: &str) -> Option<(Content, Option<usize>)> {
        if let Some(long) = word.strip_prefix("--") {
            let name = long.split('=').next().filter(|name| !name.is_empty())?;
            // A long option can be abbreviated.
            let (.., content) = self.secrets.iter().find(|(_, full, _)| full.starts_with(name))?;
            return Some((*content, word.find('=').map(|sign| sign + 1)));
        }
        let rest = word.strip_prefix('-')?.trim_start_matches(|c: char| self.flags.contains(c));
        let (.., content) = self.secrets.iter().find(|(short, ..)| rest.starts_with(*short))?;
        Some((*content, (rest.len() > 1).then(|| word.len() - rest.len() + 1)))
    }

    /// Returns the content of the secret option whose value is in the word at an index, and where that value starts.
    pub(super) fn value_in(&self, words: &[String], at: usize) -> Option<(Content, usize)> {
        if at.checked_sub(3).is_some_and(|option| self.logins.contains(&words[option].as_str())) {
            return Some((Content::Password, 0));
        }
        match words[..at].last().and_then(|previous| self.option_in(previous)) {
            Some((content, None)) => Some((content, 0)),
            _ => self.option_in(&words[at]).and_then(|(content, start)| Some((content, start?))),
        }
    }
}
