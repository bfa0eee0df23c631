//! The Telnet client as a state machine without I/O.

use super::options::{BINARY, ECHO, Options, SUPPRESS_GO_AHEAD, TERMINAL_TYPE, WINDOW_SIZE};
use super::parser::{DO, DONT, Event, IAC, Parser, SB, SE, WILL};
use bytes::{BufMut, BytesMut};
use elpis_remote_protocol::TerminalSize;

/// The terminal types in order of preference. A server that does not know one asks for the next (RFC 1091).
const TERMINAL_TYPES: [&str; 3] = ["xterm-256color", "xterm", "vt100"];
const TERMINAL_TYPE_IS: u8 = 0;
const TERMINAL_TYPE_SEND: u8 = 1;
const BACKSPACE: u8 = 0x08;
const DELETE: u8 = 0x7f;

/// The bytes that are waiting to be sent.
#[derive(Debug, Default)]
pub(super) struct Output {
    pub(super) to_device: BytesMut,
    pub(super) to_terminal: BytesMut,
}

#[derive(Debug)]
pub(super) struct Client {
    parser: Parser,
    local: Options,
    remote: Options,
    size: TerminalSize,
    has_requested_options: bool,
    has_server_negotiated: bool,
    next_terminal_type: usize,
    was_output_cr: bool,
    was_input_cr: bool,
    /// The number of characters echoed locally in this line, which is how many Backspace may erase.
    echoed: usize,
}

impl Client {
    pub(super) fn new(size: TerminalSize) -> Client {
        Client {
            parser: Parser::default(),
            local: Options::local(),
            remote: Options::remote(),
            size,
            has_requested_options: false,
            has_server_negotiated: false,
            next_terminal_type: 0,
            was_output_cr: false,
            was_input_cr: false,
            echoed: 0,
        }
    }

    /// Returns whether the device has shown that it speaks Telnet.
    pub(super) fn has_server_negotiated(&self) -> bool {
        self.has_server_negotiated
    }

    /// Asks once for the options of an interactive terminal. Binary mode is accepted but not requested, because Unix
    /// servers then stop translating line breaks. They pass UTF-8 without it.
    pub(super) fn request_options(&mut self, output: &mut Output) {
        if !std::mem::replace(&mut self.has_requested_options, true) {
            self.local.request(TERMINAL_TYPE, &mut output.to_device);
            self.local.request(WINDOW_SIZE, &mut output.to_device);
            self.remote.request(SUPPRESS_GO_AHEAD, &mut output.to_device);
            self.remote.request(ECHO, &mut output.to_device);
        }
    }

    /// Handles bytes from the device.
    pub(super) fn receive(&mut self, bytes: &[u8], output: &mut Output) {
        for &byte in bytes {
            match self.parser.push(byte) {
                Some(Event::Data(byte)) => {
                    let follows_cr = std::mem::replace(&mut self.was_output_cr, byte == b'\r');
                    if !(follows_cr && byte == 0) || self.remote.is_enabled(BINARY) {
                        output.to_terminal.put_u8(byte);
                    }
                }
                Some(Event::Negotiation { verb, option }) => self.negotiate(verb, option, output),
                Some(Event::Subnegotiation(bytes)) if bytes == [TERMINAL_TYPE, TERMINAL_TYPE_SEND] => {
                    self.send_terminal_type(output);
                }
                Some(Event::Subnegotiation(_)) | None => {}
            }
        }
    }

    /// Handles input from the terminal, in which Enter is a carriage return.
    pub(super) fn send(&mut self, input: &[u8], output: &mut Output) {
        let (is_binary, is_echoed) = (self.local.is_enabled(BINARY), self.remote.is_enabled(ECHO));
        // A server in character mode expects the key, and one in line mode expects the end of a line.
        let is_character_mode = is_echoed || self.remote.is_enabled(SUPPRESS_GO_AHEAD);
        for &byte in input {
            let ends_crlf = std::mem::replace(&mut self.was_input_cr, byte == b'\r') && byte == b'\n';
            match byte {
                IAC => output.to_device.put_slice(&[IAC, IAC]),
                _ if is_binary => output.to_device.put_u8(byte),
                b'\r' => output.to_device.put_slice(if is_character_mode { b"\r\0" } else { b"\r\n" }),
                _ if ends_crlf => {}
                _ => output.to_device.put_u8(byte),
            }
            if !is_echoed && !ends_crlf {
                self.echo(byte, &mut output.to_terminal);
            }
        }
    }

    /// Handles a change of the terminal's size.
    pub(super) fn resize(&mut self, size: TerminalSize, output: &mut Output) {
        self.size = size;
        if self.local.is_enabled(WINDOW_SIZE) {
            let parameters = [size.columns.to_be_bytes(), size.rows.to_be_bytes()];
            subnegotiate(WINDOW_SIZE, parameters.as_flattened(), output);
        }
    }

    fn negotiate(&mut self, verb: u8, option: u8, output: &mut Output) {
        self.has_server_negotiated = true;
        let was_size_enabled = self.local.is_enabled(WINDOW_SIZE);
        match verb {
            DO | DONT => self.local.receive(option, verb == DO, &mut output.to_device),
            _ => self.remote.receive(option, verb == WILL, &mut output.to_device),
        }
        if !was_size_enabled {
            self.resize(self.size, output);
        }
        self.request_options(output);
    }

    fn send_terminal_type(&mut self, output: &mut Output) {
        if self.local.is_enabled(TERMINAL_TYPE) {
            // Repeating the last type marks the end of the list, after which it starts again.
            let name = TERMINAL_TYPES[self.next_terminal_type.min(TERMINAL_TYPES.len() - 1)];
            self.next_terminal_type = (self.next_terminal_type + 1) % (TERMINAL_TYPES.len() + 1);
            subnegotiate(TERMINAL_TYPE, &[&[TERMINAL_TYPE_IS], name.as_bytes()].concat(), output);
        }
    }

    fn echo(&mut self, byte: u8, to_terminal: &mut BytesMut) {
        match byte {
            b'\r' | b'\n' => {
                to_terminal.put_slice(b"\r\n");
                self.echoed = 0;
            }
            BACKSPACE | DELETE if self.echoed == 0 => {}
            BACKSPACE | DELETE => {
                to_terminal.put_slice(b"\x08 \x08");
                self.echoed -= 1;
            }
            ..b' ' if byte != b'\t' => {
                to_terminal.put_slice(&[b'^', byte + b'@']);
                self.echoed = self.echoed.saturating_add(2);
            }
            _ => {
                to_terminal.put_u8(byte);
                let continues_character = byte & 0xc0 == 0x80;
                self.echoed = self.echoed.saturating_add(usize::from(!continues_character));
            }
        }
    }
}

fn subnegotiate(option: u8, parameters: &[u8], output: &mut Output) {
    output.to_device.put_slice(&[IAC, SB, option]);
    for &byte in parameters {
        output.to_device.put_bytes(byte, if byte == IAC { 2 } else { 1 });
    }
    output.to_device.put_slice(&[IAC, SE]);
}

#[cfg(test)]
mod tests {
    use super::super::parser::WONT;
    use super::*;

    const SIZE: TerminalSize = TerminalSize { columns: 80, rows: 24 };

    /// Returns a client that has sent its requests and received `bytes`.
    fn client_after(bytes: &[u8]) -> Client {
        let mut client = Client::new(SIZE);
        client.request_options(&mut Output::default());
        receive(&mut client, bytes);
        client
    }

    /// Delivers one byte at a time, so that every test also covers fragmentation.
    fn receive(client: &mut Client, bytes: &[u8]) -> Output {
        let mut output = Output::default();
        bytes.chunks(1).for_each(|byte| client.receive(byte, &mut output));
        output
    }

    fn send(client: &mut Client, input: &[u8]) -> Output {
        let mut output = Output::default();
        input.chunks(1).for_each(|byte| client.send(byte, &mut output));
        output
    }

    #[test]
    fn options_are_requested_once_the_server_negotiates() {
        let mut client = Client::new(SIZE);
        assert!(receive(&mut client, b"plain text").to_device.is_empty());
        let expected = [
            [IAC, DO, ECHO],
            [IAC, WILL, TERMINAL_TYPE],
            [IAC, WILL, WINDOW_SIZE],
            [IAC, DO, SUPPRESS_GO_AHEAD],
        ];
        assert_eq!(receive(&mut client, &[IAC, WILL, ECHO]).to_device, expected.as_flattened());
        assert!(receive(&mut client, &[IAC, DONT, WINDOW_SIZE, IAC, WILL, ECHO]).to_device.is_empty());
    }

    #[test]
    fn unsupported_options_are_refused() {
        let output =
            receive(&mut client_after(&[]), &[IAC, WILL, 37, IAC, DO, 39, IAC, DO, ECHO, IAC, WONT, 37]);
        assert_eq!(output.to_device, [IAC, DONT, 37, IAC, WONT, 39, IAC, WONT, ECHO][..]);
    }

    #[test]
    fn a_server_that_acknowledges_everything_causes_no_loop() {
        let acknowledge = |replies: &[u8]| -> Vec<u8> {
            let mut parser = Parser::default();
            let commands = replies.iter().filter_map(|byte| match parser.push(*byte)? {
                Event::Negotiation { verb: verb @ (DO | DONT), option } => Some([IAC, verb - 2, option]),
                Event::Negotiation { verb, option } => Some([IAC, verb + 2, option]),
                _ => None,
            });
            commands.flatten().collect()
        };
        for option in 0..=255 {
            let mut client = Client::new(SIZE);
            for verb in [WILL, DO, WILL, WONT, DONT, DONT, DO, WILL] {
                let replies = receive(&mut client, &[IAC, verb, option]).to_device;
                let replies = receive(&mut client, &acknowledge(&replies)).to_device;
                assert!(acknowledge(&replies).is_empty(), "option {option}, verb {verb}: {replies:?}");
            }
        }
    }

    #[test]
    fn the_size_is_sent_only_while_the_option_is_enabled() {
        let (mut client, mut output) = (client_after(&[]), Output::default());
        client.resize(TerminalSize { columns: 255, rows: 300 }, &mut output);
        assert!(output.to_device.is_empty());
        let expected = [IAC, SB, WINDOW_SIZE, 0, IAC, IAC, 1, 44, IAC, SE];
        assert_eq!(
            receive(&mut client, &[IAC, DO, WINDOW_SIZE, IAC, DO, WINDOW_SIZE]).to_device,
            expected[..]
        );
        client.resize(SIZE, &mut output);
        assert_eq!(output.to_device, [IAC, SB, WINDOW_SIZE, 0, 80, 0, 24, IAC, SE][..]);
    }

    #[test]
    fn terminal_types_are_offered_in_a_cycle() {
        let question = [IAC, SB, TERMINAL_TYPE, TERMINAL_TYPE_SEND, IAC, SE];
        assert!(receive(&mut client_after(&[]), &question).to_device.is_empty());
        let mut client = client_after(&[IAC, DO, TERMINAL_TYPE]);
        for name in ["xterm-256color", "xterm", "vt100", "vt100", "xterm-256color"] {
            let expected =
                [&[IAC, SB, TERMINAL_TYPE, TERMINAL_TYPE_IS], name.as_bytes(), &[IAC, SE]].concat();
            assert_eq!(receive(&mut client, &question).to_device, expected);
        }
    }

    #[test]
    fn line_breaks_depend_on_the_mode() {
        let input = b"a\r\xff\r\n";
        assert_eq!(send(&mut client_after(&[]), input).to_device, b"a\r\n\xff\xff\r\n"[..]);
        assert_eq!(send(&mut client_after(&[IAC, WILL, ECHO]), input).to_device, b"a\r\0\xff\xff\r\0"[..]);
        assert_eq!(send(&mut client_after(&[IAC, DO, BINARY]), input).to_device, b"a\r\xff\xff\r\n"[..]);

        let output = b"a\r\0\xff\xff\r\n";
        assert_eq!(receive(&mut client_after(&[]), output).to_terminal, b"a\r\xff\r\n"[..]);
        assert_eq!(
            receive(&mut client_after(&[IAC, WILL, BINARY]), output).to_terminal,
            b"a\r\0\xff\r\n"[..]
        );
    }

    #[test]
    fn input_is_echoed_only_while_the_server_does_not_echo() {
        let mut client = client_after(&[]);
        assert_eq!(send(&mut client, "é\x7f\x7fa\x03\r\n".as_bytes()).to_terminal, "é\x08 \x08a^C\r\n");
        receive(&mut client, &[IAC, WILL, ECHO]);
        assert_eq!(send(&mut client, b"password\r").to_terminal, "");
        assert_eq!(receive(&mut client, &[IAC, WONT, ECHO]).to_device, [IAC, DONT, ECHO][..]);
        assert_eq!(send(&mut client, b"ls").to_terminal, "ls");
    }
}
