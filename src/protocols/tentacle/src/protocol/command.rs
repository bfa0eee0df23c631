//! Parser for Tentacle command lines.

use std::fmt;

/// The keyword of a command that transfers data. The responses start with it too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    /// Uploads a file.
    Send,
    /// Uploads a file in a ZIP archive.
    ZSend,
    /// Downloads a file.
    Recv,
    /// Downloads a file in a ZIP archive.
    ZRecv,
    /// Lists a directory.
    Ls,
    /// Downloads a file and deletes it.
    Mv,
}

impl Verb {
    const ALL: [Verb; 6] = [Verb::Send, Verb::ZSend, Verb::Recv, Verb::ZRecv, Verb::Ls, Verb::Mv];

    /// Returns the keyword.
    pub fn as_str(self) -> &'static str {
        match self {
            Verb::Send => "SEND",
            Verb::ZSend => "ZSEND",
            Verb::Recv => "RECV",
            Verb::ZRecv => "ZRECV",
            Verb::Ls => "LS",
            Verb::Mv => "MV",
        }
    }
}

impl fmt::Display for Verb {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// A parsed command line.
#[derive(Debug, PartialEq, Eq)]
pub enum Command<'a> {
    /// `SEND <name> SIZE n` or `ZSEND <name> SIZE n`.
    Upload {
        /// The keyword.
        verb: Verb,
        /// File name, not yet validated.
        name: &'a [u8],
        /// Payload size in bytes; saturates at `u64::MAX`.
        size: u64,
    },
    /// `RECV <name>`, `ZRECV <name>`, `MV <name>` or `LS <name>`.
    Download {
        /// The keyword.
        verb: Verb,
        /// File name, not yet validated.
        name: &'a [u8],
    },
    /// `QUIT`.
    Quit,
    /// `PASS …` when no password is expected.
    Pass,
    /// Any other line.
    Unknown,
}

impl<'a> Command<'a> {
    /// Parses a line without its line feed. Keywords must be upper case and separated by exactly one space,
    /// with no trailing characters.
    pub fn parse(line: &'a [u8]) -> Command<'a> {
        if line == b"QUIT" {
            return Command::Quit;
        }
        if line.starts_with(b"PASS") {
            return Command::Pass;
        }
        let parse_as = |verb: Verb| {
            let rest = line.strip_prefix(verb.as_str().as_bytes())?.strip_prefix(b" <")?;
            match verb {
                Verb::Send | Verb::ZSend => parse_upload(verb, rest),
                _ => Some(Command::Download { verb, name: rest.strip_suffix(b">")? }),
            }
        };
        Verb::ALL
            .into_iter()
            .find_map(parse_as)
            .filter(|_| !line.contains(&b'\n'))
            .unwrap_or(Command::Unknown)
    }
}

fn parse_upload(verb: Verb, rest: &[u8]) -> Option<Command<'_>> {
    const SIZE_SEPARATOR: &[u8] = b"> SIZE ";
    let at = rest.windows(SIZE_SEPARATOR.len()).rposition(|part| part == SIZE_SEPARATOR)?;
    let digits = &rest[at + SIZE_SEPARATOR.len()..];
    if digits.is_empty() || !digits.iter().all(u8::is_ascii_digit) {
        return None;
    }
    let size =
        digits.iter().fold(0u64, |n, digit| n.saturating_mul(10).saturating_add(u64::from(digit - b'0')));
    Some(Command::Upload { verb, name: &rest[..at], size })
}
