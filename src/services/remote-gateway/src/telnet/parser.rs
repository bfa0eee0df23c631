//! Splits the bytes from a Telnet server into data and commands (RFC 854 and 855).

/// Interpret As Command: the first byte of every command.
pub(super) const IAC: u8 = 255;
pub(super) const DONT: u8 = 254;
pub(super) const DO: u8 = 253;
pub(super) const WONT: u8 = 252;
pub(super) const WILL: u8 = 251;
/// Begins a subnegotiation.
pub(super) const SB: u8 = 250;
/// Ends a subnegotiation.
pub(super) const SE: u8 = 240;

/// A subnegotiation that is still open after this many bytes is abandoned, so that a stray `IAC SB` in line noise does
/// not hide all later output.
const MAX_SUBNEGOTIATION_BYTES: usize = 1024;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Event {
    Data(u8),
    Negotiation {
        verb: u8,
        option: u8,
    },
    /// The option, followed by its parameters.
    Subnegotiation(Vec<u8>),
}

#[derive(Debug, Default)]
pub(super) enum Parser {
    #[default]
    Data,
    Command,
    Option {
        verb: u8,
    },
    Subnegotiation(Vec<u8>),
    SubnegotiationCommand(Vec<u8>),
}

impl Parser {
    /// Consumes a byte, and returns the event that it completes.
    pub(super) fn push(&mut self, byte: u8) -> Option<Event> {
        let (next, event) = match (std::mem::take(self), byte) {
            (Parser::Data, IAC) => (Parser::Command, None),
            (Parser::Data, _) | (Parser::Command, IAC) => (Parser::Data, Some(Event::Data(byte))),
            (Parser::Option { verb }, option) => (Parser::Data, Some(Event::Negotiation { verb, option })),
            (Parser::Subnegotiation(bytes), IAC) => (Parser::SubnegotiationCommand(bytes), None),
            (Parser::Subnegotiation(mut bytes), _) | (Parser::SubnegotiationCommand(mut bytes), IAC) => {
                bytes.push(byte);
                let is_too_long = bytes.len() >= MAX_SUBNEGOTIATION_BYTES;
                (if is_too_long { Parser::Data } else { Parser::Subnegotiation(bytes) }, None)
            }
            (Parser::SubnegotiationCommand(bytes), SE) => (Parser::Data, Some(Event::Subnegotiation(bytes))),
            // Any other command also ends a subnegotiation. Those without an option need no response from a client.
            (Parser::Command | Parser::SubnegotiationCommand(_), _) => match byte {
                WILL | WONT | DO | DONT => (Parser::Option { verb: byte }, None),
                SB => (Parser::Subnegotiation(Vec::new()), None),
                _ => (Parser::Data, None),
            },
        };
        *self = next;
        event
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(bytes: &[u8]) -> Vec<Event> {
        let mut parser = Parser::default();
        bytes.iter().filter_map(|byte| parser.push(*byte)).collect()
    }

    #[test]
    fn commands_are_separated_from_data() {
        let events =
            parse(&[b'a', IAC, IAC, IAC, 241, IAC, DO, IAC, IAC, SB, 24, IAC, IAC, SE, IAC, SE, b'b']);
        let expected = [
            Event::Data(b'a'),
            Event::Data(IAC),
            Event::Negotiation { verb: DO, option: IAC },
            Event::Subnegotiation(vec![24, IAC, SE]),
            Event::Data(b'b'),
        ];
        assert_eq!(events, expected);
    }

    #[test]
    fn an_unterminated_subnegotiation_is_abandoned() {
        assert_eq!(parse(&[IAC, SB, 24, 1, IAC, WILL, 1]), [Event::Negotiation { verb: WILL, option: 1 }]);
        let endless = [&[IAC, SB][..], &[b'x'; MAX_SUBNEGOTIATION_BYTES], b"y"].concat();
        assert_eq!(parse(&endless), [Event::Data(b'y')]);
    }
}
