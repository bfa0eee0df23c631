//! Key bindings and prompts of the status screen. Performs no I/O.

use crate::boot_config::Join;
use crate::encryption::Unlock;
use crate::install_target::{Choice, choice_of};
use crate::screen::Foot;

/// Maximum length of an input line, in bytes.
const LINE: usize = 160;
const KEYS: &str = "a add node   j join   n network   i install   u update   v rollback   d drain\nw password   l log   f \
 reset   z time zone   r restart   p power off   b login";

/// A key that the status screen handles.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Key {
    Char(char),
    Enter,
    Backspace,
    Escape,
}

/// The active prompt and the input entered so far.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Asks {
    #[default]
    Nothing,
    /// Entering the address and join code of a cluster.
    Join(String),
    /// Entering the disk to install on.
    Install(String),
    /// Entering the passphrase, twice, for the disk named in `line`.
    Passphrase { line: String, first: Option<String>, typed: String },
    /// Entering the passphrase or recovery key that unlocks the disk.
    Open(String),
    /// Entering this machine's network settings.
    Network(String),
    /// Entering this machine's time zone.
    Zone(String),
    /// Entering the machine name to confirm a factory reset.
    Reset(String),
    /// Entering an emergency login code.
    Login(String),
    /// Entering the names of permanently lost nodes.
    GiveUp(String),
    /// Waiting for the same key again as confirmation.
    Confirm(char),
}

/// An action that a key press triggers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Deed {
    /// Show a join code for a new node.
    LetIn,
    /// Join the cluster given in this line; see [`parse_join`].
    Join(String),
    /// List the available disks.
    Disks,
    /// Install on the disk given in `line`; see [`parse_install_target`].
    Install {
        line: String,
        passphrase: Option<String>,
    },
    /// Report that the two passphrase entries differ.
    Differs,
    /// Unlock the disk with this passphrase or recovery key.
    Open(String),
    /// Show the disk's recovery key, once.
    RecoveryKey,
    /// Update to the version on the inserted medium.
    Update,
    /// Roll back to the previous version.
    Previous,
    /// Apply the network settings in this line, or `dhcp`.
    Network(String),
    /// Set this time zone.
    Zone(String),
    /// Drain this node, or undrain it if it is already drained.
    Drain,
    /// Erase all data on the machine, if the input matches the machine name.
    Reset(String),
    /// Reset a lost administrator password.
    Password,
    /// Open a local shell if this emergency login code is valid.
    Login(String),
    /// Show the consequences of continuing without the lost nodes.
    Costs,
    /// Continue without the named nodes.
    GiveUp(String),
    /// Show recent errors and warnings.
    Log,
    Restart,
    PowerOff,
    /// Clear the output of the last action.
    Clear,
}

impl Asks {
    /// Handles a key press. Returns the next prompt and the action to execute, if any.
    #[must_use]
    pub fn press(self, key: Key) -> (Asks, Option<Deed>) {
        match (self, key) {
            (Asks::Nothing, Key::Char('a')) => (Asks::Nothing, Some(Deed::LetIn)),
            (Asks::Nothing, Key::Char('l')) => (Asks::Nothing, Some(Deed::Log)),
            (Asks::Nothing, Key::Char('j')) => (Asks::Join(String::new()), Some(Deed::Clear)),
            (Asks::Nothing, Key::Char('i')) => (Asks::Install(String::new()), Some(Deed::Disks)),
            (Asks::Nothing, Key::Char('n')) => (Asks::Network(String::new()), Some(Deed::Clear)),
            (Asks::Nothing, Key::Char('z')) => (Asks::Zone(String::new()), Some(Deed::Clear)),
            (Asks::Nothing, Key::Char('b')) => (Asks::Login(String::new()), Some(Deed::Clear)),
            (Asks::Nothing, Key::Char('g')) => (Asks::GiveUp(String::new()), Some(Deed::Costs)),
            (Asks::Nothing, Key::Char('f')) => (Asks::Reset(String::new()), Some(Deed::Clear)),
            (Asks::Nothing, Key::Char('o')) => (Asks::Open(String::new()), Some(Deed::Clear)),
            (Asks::Nothing, Key::Char(key @ ('r' | 'p' | 'u' | 'v' | 'w' | 'd' | 'k'))) => {
                (Asks::Confirm(key), Some(Deed::Clear))
            }
            (Asks::Nothing, _) => (Asks::Nothing, Some(Deed::Clear)),
            (Asks::Confirm('r'), Key::Char('r')) => (Asks::Nothing, Some(Deed::Restart)),
            (Asks::Confirm('p'), Key::Char('p')) => (Asks::Nothing, Some(Deed::PowerOff)),
            (Asks::Confirm('u'), Key::Char('u')) => (Asks::Nothing, Some(Deed::Update)),
            (Asks::Confirm('v'), Key::Char('v')) => (Asks::Nothing, Some(Deed::Previous)),
            (Asks::Confirm('d'), Key::Char('d')) => (Asks::Nothing, Some(Deed::Drain)),
            (Asks::Confirm('w'), Key::Char('w')) => (Asks::Nothing, Some(Deed::Password)),
            (Asks::Confirm('k'), Key::Char('k')) => (Asks::Nothing, Some(Deed::RecoveryKey)),
            (Asks::Confirm(_), _) => (Asks::Nothing, None),
            (_, Key::Escape) => (Asks::Nothing, Some(Deed::Clear)),
            (Asks::Login(typed), Key::Enter) => (Asks::Nothing, Some(Deed::Login(typed))),
            (Asks::Login(typed), key) => (Asks::Login(edit(typed, key)), None),
            (Asks::Join(typed), Key::Enter) => (Asks::Nothing, Some(Deed::Join(typed))),
            (Asks::Install(line), Key::Enter) => match choice_of(&line) {
                Ok(Choice { encrypt: Some(Unlock::Passphrase), .. }) => {
                    (Asks::Passphrase { line, first: None, typed: String::new() }, Some(Deed::Clear))
                }
                _ => (Asks::Nothing, Some(Deed::Install { line, passphrase: None })),
            },
            (Asks::Passphrase { line, first, typed }, Key::Enter) => match first {
                None => (Asks::Passphrase { line, first: Some(typed), typed: String::new() }, None),
                Some(first) if first == typed => {
                    (Asks::Nothing, Some(Deed::Install { line, passphrase: Some(typed) }))
                }
                Some(_) => (Asks::Nothing, Some(Deed::Differs)),
            },
            (Asks::Open(typed), Key::Enter) => (Asks::Nothing, Some(Deed::Open(typed))),
            (Asks::Network(typed), Key::Enter) => (Asks::Nothing, Some(Deed::Network(typed))),
            (Asks::Zone(typed), Key::Enter) => (Asks::Nothing, Some(Deed::Zone(typed))),
            (Asks::Zone(typed), key) => (Asks::Zone(edit(typed, key)), None),
            (Asks::Reset(typed), Key::Enter) => (Asks::Nothing, Some(Deed::Reset(typed))),
            (Asks::Reset(typed), key) => (Asks::Reset(edit(typed, key)), None),
            (Asks::GiveUp(typed), Key::Enter) => (Asks::Nothing, Some(Deed::GiveUp(typed))),
            (Asks::GiveUp(typed), key) => (Asks::GiveUp(edit(typed, key)), None),
            (Asks::Open(typed), key) => (Asks::Open(edit(typed, key)), None),
            (Asks::Passphrase { line, first, typed }, key) => {
                (Asks::Passphrase { line, first, typed: edit(typed, key) }, None)
            }
            (Asks::Join(typed), key) => (Asks::Join(edit(typed, key)), None),
            (Asks::Install(typed), key) => (Asks::Install(edit(typed, key)), None),
            (Asks::Network(typed), key) => (Asks::Network(edit(typed, key)), None),
        }
    }

    /// Returns the footer of the screen. `output` is the output of the last action.
    #[must_use]
    pub fn foot(&self, said: &[String]) -> Foot {
        match self {
            Asks::Nothing => Foot { text: said.to_vec(), keys: KEYS.to_owned() },
            Asks::Join(typed) => Foot {
                text: vec![
                    "Address and six-word join code, as shown by `add node` (a) on a member:".to_owned(),
                    format!("> {typed}_"),
                ],
                keys: "Enter join   Esc back".to_owned(),
            },
            Asks::Install(typed) => {
                let mut text = said.to_vec();
                text.push(
                    "Disk to install on. Add `erase` to erase its contents, and `encrypt` to encrypt \
                     it with this machine's TPM or `passphrase` to require a passphrase at every boot:"
                        .to_owned(),
                );
                text.push(format!("> {typed}_"));
                Foot { text, keys: "Enter install   Esc back".to_owned() }
            }
            Asks::Passphrase { first, typed, .. } => Foot {
                text: vec![
                    match first {
                        None => "Disk passphrase, 12 characters or more. If it is lost, so is the data:",
                        Some(_) => "Repeat the passphrase:",
                    }
                    .to_owned(),
                    format!("> {}_", hidden(typed)),
                ],
                keys: "Enter continue   Esc back".to_owned(),
            },
            Asks::Open(typed) => Foot {
                text: vec!["Disk passphrase or recovery key:".to_owned(), format!("> {}_", hidden(typed))],
                keys: "Enter unlock   Esc back".to_owned(),
            },
            Asks::Network(typed) => Foot {
                text: vec![
                    "IP address with prefix length, gateway and DNS server, such as 10.0.0.1/24 \
                     10.0.0.254 10.0.0.53; or dhcp:"
                        .to_owned(),
                    format!("> {typed}_"),
                ],
                keys: "Enter set   Esc back".to_owned(),
            },
            Asks::Zone(typed) => Foot {
                text: vec![
                    "Time zone of this machine's agents, such as Europe/Berlin or UTC:".to_owned(),
                    format!("> {typed}_"),
                ],
                keys: "Enter set   Esc back".to_owned(),
            },
            Asks::Reset(typed) => Foot {
                text: vec![
                    "This erases all data on this machine except its name and IP address. Type the \
                     machine name to confirm:"
                        .to_owned(),
                    format!("> {typed}_"),
                ],
                keys: "Enter erase   Esc back".to_owned(),
            },
            Asks::GiveUp(typed) => {
                let mut text = said.to_vec();
                text.push(format!("> {typed}_"));
                Foot { text, keys: "Enter continue without them   Esc back".to_owned() }
            }
            Asks::Login(typed) => Foot {
                text: vec![
                    "This opens a root shell for 15 minutes. Enter the code that the console generated \
                     for this machine:"
                        .to_owned(),
                    format!("> {}_", hidden(typed)),
                ],
                keys: "Enter log in   Esc back".to_owned(),
            },
            Asks::Confirm(key) => Foot {
                text: match key {
                    'd' => Some(
                        "This moves all work to the other nodes, including the primary database. If this \
                     node is already drained, it resumes work.",
                    ),
                    'v' => Some(
                        "The previous version will start at the next restart. Stored data is not affected.",
                    ),
                    'k' => Some("The disk's recovery key is shown only once. Be ready to write it down."),
                    'w' => {
                        Some("This resets the administrator's password and signs out all sessions of admin.")
                    }
                    _ => None,
                }
                .map(str::to_owned)
                .into_iter()
                .chain([format!("Press {key} again to confirm, or any other key to cancel.")])
                .collect(),
                keys: String::new(),
            },
        }
    }
}

/// Masks secret input. Separators stay visible, so that the groups of a recovery key can be counted.
fn hidden(typed: &str) -> String {
    typed.chars().map(|c| if matches!(c, '-' | ' ') { c } else { '*' }).collect()
}

/// Applies a key press to an input line.
fn edit(mut line: String, key: Key) -> String {
    match key {
        Key::Char(c) if line.len() < LINE && !c.is_control() => line.push(c),
        Key::Backspace => drop(line.pop()),
        _ => {}
    }
    line
}

/// Parses `ADDRESS/PREFIX [GATEWAY [DNS SERVERS]]` or `dhcp` into options of
/// [`crate::boot_config::BootConfig`].
///
/// # Errors
/// If the number of fields is wrong or a value is invalid.
pub fn network_of(line: &str) -> Result<String, String> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let options = match words[..] {
        ["dhcp"] => return Ok(String::new()),
        [address] => format!("elpis.address={address}"),
        [address, gateway] => format!("elpis.address={address} elpis.gateway={gateway}"),
        [address, gateway, dns] => {
            format!("elpis.address={address} elpis.gateway={gateway} elpis.dns={dns}")
        }
        _ => {
            let text = "expected an IP address such as 10.0.0.1/24, optionally followed by gateway and DNS \
             server, or dhcp";
            return Err(text.to_owned());
        }
    };
    match crate::boot_config::Answers::parse(&options) {
        (answers, wrong) if wrong.is_empty() => Ok(answers.options()),
        (_, wrong) => Err(wrong.join("; ")),
    }
}

/// Parses `ADDRESS WORDS…`. The node's own name may follow, to confirm that its agents will be lost.
///
/// # Errors
/// If the line does not contain an address and six words.
pub fn join_of(line: &str) -> Result<(Join, Option<String>), String> {
    let parts: Vec<&str> = line.split_whitespace().collect();
    let (Some((address, words)), 7..=8) = (parts.split_first(), parts.len()) else {
        return Err(format!(
            "expected an address and the six words of the join code, separated by spaces, but got {} \
             words",
            parts.len().saturating_sub(1)
        ));
    };
    let join = Join { address: (*address).to_owned(), words: words[..6].join(" ") };
    Ok((join, words.get(6).map(|name| (*name).to_owned())))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn typed(keys: &str) -> (Asks, Vec<Deed>) {
        let mut deeds = Vec::new();
        let mut asks = Asks::Nothing;
        for c in keys.chars() {
            let key = match c {
                '\n' => Key::Enter,
                '<' => Key::Backspace,
                '^' => Key::Escape,
                c => Key::Char(c),
            };
            let (next, deed) = asks.press(key);
            asks = next;
            deeds.extend(deed.filter(|deed| *deed != Deed::Clear));
        }
        (asks, deeds)
    }

    fn install(line: &str, passphrase: Option<&str>) -> Deed {
        Deed::Install { line: line.to_owned(), passphrase: passphrase.map(str::to_owned) }
    }

    #[test]
    fn what_opens_a_disk_is_not_shown() {
        for keys in ["ivda passphrase\nmy secret", "ivda passphrase\nmy secret\nmy secret", "omy secret"] {
            let text = typed(keys).0.foot(&[]).text.join("\n");
            assert!(text.contains("> ** ******_") && !text.contains("secret"), "{text}");
        }
    }

    #[test]
    fn keys_do_what_the_screen_offers() {
        for (keys, deeds) in [
            ("a", vec![Deed::LetIn]),
            ("zEurope/Berlin\n", vec![Deed::Zone("Europe/Berlin".to_owned())]),
            ("x", vec![]),
            ("l", vec![Deed::Log]),
            ("rr", vec![Deed::Restart]),
            ("pp", vec![Deed::PowerOff]),
            ("uu", vec![Deed::Update]),
            ("vv", vec![Deed::Previous]),
            ("vu", vec![]),
            ("ww", vec![Deed::Password]),
            ("dd", vec![Deed::Drain]),
            ("fkite-4412\n", vec![Deed::Reset("kite-4412".into())]),
            ("b3f2a-91<\n", vec![Deed::Login("3f2a-9".into())]),
            ("b3f^", vec![]),
            ("fkite^", vec![]),
            ("gn1,n3\n", vec![Deed::Costs, Deed::GiveUp("n1,n3".into())]),
            ("rp", vec![]),
            ("rxr", vec![]),
            ("j10.0.0.1:7946 rapp<\n", vec![Deed::Join("10.0.0.1:7946 rap".into())]),
            ("jab^a", vec![Deed::LetIn]),
            ("ivda erase\n", vec![Deed::Disks, install("vda erase", None)]),
            ("ivda encrypt\n", vec![Deed::Disks, install("vda encrypt", None)]),
            ("ivda passphrase\none\none\n", vec![Deed::Disks, install("vda passphrase", Some("one"))]),
            ("ivda passphrase\none\ntwo\n", vec![Deed::Disks, Deed::Differs]),
            ("ivda passphrase\none^rr", vec![Deed::Disks, Deed::Restart]),
            ("ocbde-fghi\n", vec![Deed::Open("cbde-fghi".into())]),
            ("kk", vec![Deed::RecoveryKey]),
            ("ivda^rr", vec![Deed::Disks, Deed::Restart]),
            ("ndhcp\n", vec![Deed::Network("dhcp".into())]),
        ] {
            assert_eq!(typed(keys).1, deeds, "{keys:?}");
        }
        assert!(KEYS.lines().all(|line| line.len() <= 78), "the key help must fit the screen width");
        let (asks, _) = typed(&format!("j{}", "x".repeat(1_000)));
        assert_eq!(asks, Asks::Join("x".repeat(LINE)));
    }

    #[test]
    fn a_line_is_the_machines_address() {
        assert_eq!(
            network_of(" 10.0.0.1/24  10.0.0.254 ").as_deref(),
            Ok("elpis.address=10.0.0.1/24\nelpis.gateway=10.0.0.254\n")
        );
        assert!(network_of("10.0.0.1/24 10.0.0.254 10.0.0.53").unwrap().ends_with("elpis.dns=10.0.0.53\n"));
        assert_eq!(network_of("dhcp").as_deref(), Ok(""));
        for line in ["", "10.0.0.1", "10.0.0.1/24 here", "a b c", "elpis.name=x"] {
            assert!(network_of(line).is_err(), "{line}");
        }
    }

    #[test]
    fn a_line_is_an_address_and_six_words() {
        let (join, confirm) = join_of(" 10.0.0.1:7946 a b c  d e f ").unwrap_or_else(|why| panic!("{why}"));
        assert_eq!(
            (join.address.as_str(), join.words.as_str(), confirm),
            ("10.0.0.1:7946", "a b c d e f", None)
        );
        let (_, confirm) = join_of("h:1 a b c d e f kite-1").unwrap_or_else(|why| panic!("{why}"));
        assert_eq!(confirm.as_deref(), Some("kite-1"));
        for line in ["", "h:1", "h:1 a b c d e", "h:1 a b c d e f g h"] {
            assert!(join_of(line).is_err_and(|why| why.contains("six words")), "{line:?}");
        }
    }
}
