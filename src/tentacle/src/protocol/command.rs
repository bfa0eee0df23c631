//! Parser for Tentacle command lines.

/// A parsed command line. Commands that are part of the protocol but unsupported have their own variants for
/// logging.
#[derive(Debug, PartialEq, Eq)]
pub enum Command<'a> {
    /// `SEND <name> SIZE n`.
    Send {
        /// File name, not yet validated.
        name: &'a [u8],
        /// File size in bytes; saturates at `u64::MAX`.
        size: u64,
    },
    /// `RECV <name>`.
    Recv {
        /// File name, not yet validated.
        name: &'a [u8],
    },
    /// `QUIT`.
    Quit,
    /// `PASS …` when no password is expected.
    Pass,
    /// Compressed upload (unsupported).
    ZSend,
    /// Compressed download (unsupported).
    ZRecv,
    /// Directory listing (unsupported).
    Ls,
    /// File move (unsupported).
    Mv,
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
        if line.contains(&b'\n') {
            return Command::Unknown;
        }
        if let Some(rest) = line.strip_prefix(b"SEND <") {
            return parse_send(rest).unwrap_or(Command::Unknown);
        }
        if let Some(name) = line.strip_prefix(b"RECV <").and_then(|rest| rest.strip_suffix(b">")) {
            return Command::Recv { name };
        }
        match line {
            [b'P', b'A', b'S', b'S', b' ', ..] => Command::Pass,
            [b'Z', b'S', b'E', b'N', b'D', b' ', ..] => Command::ZSend,
            [b'Z', b'R', b'E', b'C', b'V', b' ', ..] => Command::ZRecv,
            [b'L', b'S', b' ', ..] => Command::Ls,
            [b'M', b'V', b' ', ..] => Command::Mv,
            _ => Command::Unknown,
        }
    }
}

fn parse_send(rest: &[u8]) -> Option<Command<'_>> {
    const SIZE_SEPARATOR: &[u8] = b"> SIZE ";
    let at = rest.windows(SIZE_SEPARATOR.len()).rposition(|part| part == SIZE_SEPARATOR)?;
    let digits = &rest[at + SIZE_SEPARATOR.len()..];
    if digits.is_empty() || !digits.iter().all(u8::is_ascii_digit) {
        return None;
    }
    let size =
        digits.iter().fold(0u64, |n, digit| n.saturating_mul(10).saturating_add(u64::from(digit - b'0')));
    Some(Command::Send { name: &rest[..at], size })
}
