//! The server's side of the MySQL client/server protocol, as far as text queries need it. Performs no I/O.

use elpis_store::sql::{AuthMethod, SqlColumn, SqlError, SqlResult};

/// The largest payload of one packet. A message of this size or more continues in the next packet.
const MAX_PACKET_LEN: usize = 0xff_ffff;
pub(super) const CHALLENGE_LEN: usize = 20;
/// The message of `caching_sha2_password` that precedes OK when the proof was sufficient.
pub(super) const FAST_AUTH_SUCCESS: [u8; 2] = [1, 3];
pub(super) const OK: [u8; 7] = [0, 0, 0, STATUS_AUTOCOMMIT, 0, 0, 0];
const EOF: [u8; 5] = [0xfe, 0, 0, STATUS_AUTOCOMMIT, 0];
const STATUS_AUTOCOMMIT: u8 = 2;
const NULL_VALUE: u8 = 0xfb;
const UTF8MB4: u8 = 45;
const BINARY: u8 = 63;

const LONG_PASSWORD: u32 = 1;
const LONG_FLAG: u32 = 1 << 2;
const CONNECT_WITH_DB: u32 = 1 << 3;
const PROTOCOL_41: u32 = 1 << 9;
const SSL: u32 = 1 << 11;
const TRANSACTIONS: u32 = 1 << 13;
const SECURE_CONNECTION: u32 = 1 << 15;
const PLUGIN_AUTH: u32 = 1 << 19;
const CAPABILITIES: u32 = LONG_PASSWORD
    | LONG_FLAG
    | CONNECT_WITH_DB
    | PROTOCOL_41
    | SSL
    | TRANSACTIONS
    | SECURE_CONNECTION
    | PLUGIN_AUTH;
/// The length of an SSL request, which is also the fixed start of a handshake response.
const SSL_REQUEST_LEN: usize = 32;

/// Appends a message as packets, and advances the sequence number.
pub(super) fn frame(out: &mut Vec<u8>, sequence: &mut u8, message: &[u8]) {
    let last: Option<&[u8]> = message.len().is_multiple_of(MAX_PACKET_LEN).then_some(&[]);
    for packet in message.chunks(MAX_PACKET_LEN).chain(last) {
        out.extend_from_slice(&packet.len().to_le_bytes()[..3]);
        out.push(*sequence);
        out.extend_from_slice(packet);
        *sequence = sequence.wrapping_add(1);
    }
}

fn plugin_name(method: AuthMethod) -> &'static [u8] {
    match method {
        AuthMethod::Native => b"mysql_native_password",
        AuthMethod::CachingSha2 => b"caching_sha2_password",
    }
}

/// Returns the server's first message.
pub(super) fn greeting(server_version: &str, connection_id: u32, challenge: &[u8; CHALLENGE_LEN]) -> Vec<u8> {
    // Clients of MariaDB 10 expect this prefix, and remove it.
    let prefix = if server_version.starts_with("10.") { "5.5.5-" } else { "" };
    let capabilities = CAPABILITIES.to_le_bytes();
    let parts: [&[u8]; 16] = [
        &[10],
        prefix.as_bytes(),
        server_version.as_bytes(),
        &[0],
        &connection_id.to_le_bytes(),
        &challenge[..8],
        &[0],
        &capabilities[..2],
        &[UTF8MB4, STATUS_AUTOCOMMIT, 0],
        &capabilities[2..],
        &[CHALLENGE_LEN as u8 + 1],
        &[0; 10],
        &challenge[8..],
        &[0],
        plugin_name(AuthMethod::Native),
        &[0],
    ];
    parts.concat()
}

/// Returns the request to respond to the challenge with this method.
pub(super) fn auth_switch(method: AuthMethod, challenge: &[u8]) -> Vec<u8> {
    [&[0xfe], plugin_name(method), &[0], challenge, &[0]].concat()
}

fn capabilities(message: &[u8]) -> u32 {
    message.first_chunk().map_or(0, |bytes| u32::from_le_bytes(*bytes))
}

pub(super) fn is_ssl_request(message: &[u8]) -> bool {
    message.len() == SSL_REQUEST_LEN && capabilities(message) & SSL != 0
}

/// A client's handshake response.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Login<'a> {
    pub(super) user: &'a [u8],
    pub(super) proof: &'a [u8],
    /// The schema that the client selects; empty = none.
    pub(super) schema: &'a [u8],
    /// `None` = the client prefers a method that is not supported.
    pub(super) method: Option<AuthMethod>,
}

/// Removes a string from the start of `rest`. It ends with a zero byte, or with the message.
fn take_string<'a>(rest: &mut &'a [u8]) -> &'a [u8] {
    let (text, after) = rest.split_at(rest.iter().position(|byte| *byte == 0).unwrap_or(rest.len()));
    *rest = after.get(1..).unwrap_or_default();
    text
}

pub(super) fn parse_login(message: &[u8]) -> Option<Login<'_>> {
    let has = |capability: u32| capabilities(message) & capability != 0;
    let mut rest = message.get(SSL_REQUEST_LEN..).filter(|_| has(PROTOCOL_41))?;
    let user = take_string(&mut rest);
    let (len, after) = rest.split_first()?;
    let (proof, mut rest) = after.split_at_checked(usize::from(*len))?;
    let schema = if has(CONNECT_WITH_DB) { take_string(&mut rest) } else { &[] };
    let plugin = if has(PLUGIN_AUTH) { take_string(&mut rest) } else { plugin_name(AuthMethod::Native) };
    let method = [AuthMethod::Native, AuthMethod::CachingSha2]
        .into_iter()
        .find(|method| plugin_name(*method) == plugin);
    Some(Login { user, proof, schema, method })
}

pub(super) fn error(number: u16, state: &str, text: &str) -> Vec<u8> {
    let state = if state.len() == 5 { state } else { "HY000" };
    [&[0xff], &number.to_le_bytes()[..], b"#", state.as_bytes(), text.as_bytes()].concat()
}

pub(super) fn statement_error(failure: &SqlError) -> Vec<u8> {
    match failure {
        SqlError::Rejected { number, state, message } => error(*number, state, message),
        SqlError::Unavailable(_) => error(1105, "HY000", &failure.to_string()),
    }
}

/// Appends a length-encoded integer.
fn put_number(out: &mut Vec<u8>, number: usize) {
    let (marker, len) = match number {
        0..=250 => (None, 1),
        251..=0xffff => (Some(0xfc), 2),
        0x1_0000..=0xff_ffff => (Some(0xfd), 3),
        _ => (Some(0xfe), 8),
    };
    out.extend(marker);
    out.extend_from_slice(&(number as u64).to_le_bytes()[..len]);
}

fn put_text(out: &mut Vec<u8>, text: &[u8]) {
    put_number(out, text.len());
    out.extend_from_slice(text);
}

fn column_definition(column: &SqlColumn) -> Vec<u8> {
    const UNSIGNED_FLAG: u8 = 32;
    const BINARY_FLAG: u8 = 128;
    const VAR_STRING: u8 = 253;
    /// The number of decimals that means "not fixed".
    const ANY_DECIMALS: u8 = 31;
    let (type_code, length, decimals): (u8, u32, u8) = match column.sql_type.trim_end_matches(" UNSIGNED") {
        "BOOLEAN" | "TINYINT" => (1, 4, 0),
        "SMALLINT" => (2, 6, 0),
        "INT" | "MEDIUMINT" => (3, 11, 0),
        "BIGINT" => (8, 20, 0),
        "FLOAT" | "DOUBLE" => (5, 23, ANY_DECIMALS),
        "DECIMAL" => (246, 67, 30),
        "DATE" => (10, 10, 0),
        "TIME" => (11, 10, 0),
        "DATETIME" | "TIMESTAMP" => (12, 19, 0),
        _ => (VAR_STRING, 0xffff * 4, 0),
    };
    let mut out = Vec::new();
    for text in ["def", "", &column.table, "", &column.name, &column.name] {
        put_text(&mut out, text.as_bytes());
    }
    out.extend([12, if type_code == VAR_STRING && !column.is_binary { UTF8MB4 } else { BINARY }, 0]);
    out.extend(length.to_le_bytes());
    let unsigned = if column.sql_type.ends_with("UNSIGNED") { UNSIGNED_FLAG } else { 0 };
    out.extend([type_code, if column.is_binary { BINARY_FLAG } else { unsigned }, 0, decimals, 0, 0]);
    out
}

/// Appends the packets of a result set.
pub(super) fn frame_result(out: &mut Vec<u8>, sequence: &mut u8, result: &SqlResult) {
    if result.columns.is_empty() {
        return frame(out, sequence, &OK);
    }
    let mut message = Vec::new();
    put_number(&mut message, result.columns.len());
    frame(out, sequence, &message);
    for column in &result.columns {
        frame(out, sequence, &column_definition(column));
    }
    frame(out, sequence, &EOF);
    for row in result.rows() {
        message.clear();
        for value in row {
            match value {
                Some(text) => put_text(&mut message, text),
                None => message.push(NULL_VALUE),
            }
        }
        frame(out, sequence, &message);
    }
    frame(out, sequence, &EOF);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_a_login_and_survives_its_truncation() {
        let message =
            [&CAPABILITIES.to_le_bytes()[..], &[0; 28], b"report\0\x02abdb\0caching_sha2_password\0"]
                .concat();
        let expected =
            Login { user: b"report", proof: b"ab", schema: b"db", method: Some(AuthMethod::CachingSha2) };
        assert_eq!(parse_login(&message), Some(expected));
        let complete = (0..message.len()).filter_map(|len| parse_login(&message[..len])?.method);
        assert_eq!(complete.count(), 1, "only the last zero byte is optional");
        assert!(is_ssl_request(&message[..32]) && !is_ssl_request(&message) && !is_ssl_request(&[0; 32]));
    }

    #[test]
    fn a_message_of_the_maximum_length_ends_with_an_empty_packet() {
        let (mut out, mut sequence) = (Vec::new(), 255);
        frame(&mut out, &mut sequence, &vec![7; MAX_PACKET_LEN]);
        assert_eq!((&out[..4], &out[out.len() - 5..], sequence), (&[255; 4][..], &[7, 0, 0, 0, 0][..], 1));
    }
}
