//! A blocking client for the agents' HTTPS API.

use super::connection::{Connection, TcpServer};
use super::endpoint::SendOutcome;
use anyhow::{Context, Result, bail, ensure};
use elpis_agent_protocol::messages::{
    AgentInfo, CHECK_IN_PATH, CheckInRequest, Enrollment, ErrorResponse, REPORT_STATUS_PATH, REPORTS_PREFIX,
    ReportStatus,
};
use elpis_agent_protocol::remote_config::MAX_ENCRYPTED_BYTES;
use elpis_agent_protocol::{Pin, SigningKey, request};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::env::consts::{ARCH, OS};
use std::fmt;
use std::io::{self, Write};

const MAX_HEADERS: usize = 64;
const MAX_CHUNKS: usize = 100_000;
const MAX_JSON_BYTES: u64 = MAX_ENCRYPTED_BYTES as u64 + 4096;
const MAX_ERROR_BYTES: u64 = 64 << 10;
const MAX_ERROR_CHARS: usize = 300;
const NOT_HTTP: &str = "the response is not HTTP; check that the port is the console's";

/// A response with an error status.
#[derive(Debug)]
pub(crate) struct StatusError {
    pub(crate) status: u16,
    /// The server's explanation.
    pub(crate) message: String,
}

impl fmt::Display for StatusError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.status {
            401 => f.write_str(
                "the cluster does not accept this agent's key, because its identity was revoked or deleted; enroll \
                 again with a command from Setup > Agent deployment",
            ),
            status => write!(f, "HTTP status {status}: {}", self.message),
        }
    }
}

impl std::error::Error for StatusError {}

/// Returns the HTTP status that caused an error.
pub(crate) fn status_of(error: &anyhow::Error) -> Option<u16> {
    error.downcast_ref::<StatusError>().map(|error| error.status)
}

/// Describes this program.
pub(crate) fn agent_info() -> AgentInfo {
    AgentInfo { version: elpis_self_update::version().to_owned(), platform: format!("{OS}-{ARCH}") }
}

/// A connection to a console, on which every request is signed.
pub(crate) struct Client<'a> {
    connection: Connection,
    server: &'a TcpServer,
    key: &'a SigningKey,
}

/// The status of a response, and the length of its body (`None` = chunked).
fn parse_head(head: &str) -> Result<(u16, Option<u64>)> {
    let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
    let mut response = httparse::Response::new(&mut headers);
    ensure!(response.parse(head.as_bytes()).context(NOT_HTTP)?.is_complete(), NOT_HTTP);
    let value = |name: &str| {
        let header = response.headers.iter().find(|header| header.name.eq_ignore_ascii_case(name))?;
        Some(String::from_utf8_lossy(header.value))
    };
    let length = match (value("transfer-encoding"), value("content-length")) {
        (Some(_), _) => None,
        (None, Some(length)) => Some(length.trim().parse().context(NOT_HTTP)?),
        (None, None) => Some(0),
    };
    Ok((response.code.context(NOT_HTTP)?, length))
}

impl<'a> Client<'a> {
    pub(crate) fn new(connection: Connection, server: &'a TcpServer, key: &'a SigningKey) -> Client<'a> {
        Client { connection, server, key }
    }

    pub(crate) fn connect(server: &'a TcpServer, key: &'a SigningKey) -> Result<Client<'a>> {
        Ok(Client::new(server.open(|_| Ok(()))?, server, key))
    }

    /// Sends a request and returns the head of the response.
    fn send(&mut self, method: &str, path: &str, body: &[u8]) -> io::Result<String> {
        let request = format!(
            "{method} {path} HTTP/1.1\r\nHost: {}\r\nAuthorization: {}\r\nContent-Type: application/{}\r\n\
             Content-Length: {}\r\n\r\n",
            self.server,
            request::authorization(self.key, method, path, body),
            if method == "PUT" { "xml" } else { "json" },
            body.len()
        );
        self.connection.write(request.as_bytes())?;
        self.connection.write(body)?;
        let mut head = String::new();
        for _ in 0..MAX_HEADERS {
            let line = self.connection.read_line()?;
            head.extend([&line, "\r\n"]);
            if line.is_empty() {
                break;
            }
        }
        Ok(head)
    }

    fn read_body(&mut self, length: Option<u64>, max_bytes: u64, target: &mut dyn Write) -> Result<()> {
        let mut remaining = max_bytes;
        let mut read = |connection: &mut Connection, size: u64| -> Result<()> {
            remaining = remaining.checked_sub(size).context("the response is too large")?;
            connection.read_into(size, target).context("cannot receive the response")
        };
        if let Some(length) = length {
            return read(&mut self.connection, length);
        }
        for _ in 0..MAX_CHUNKS {
            let line = self.connection.read_line()?;
            let size =
                u64::from_str_radix(line.split(';').next().unwrap_or_default(), 16).context(NOT_HTTP)?;
            read(&mut self.connection, size)?;
            ensure!(self.connection.read_line()?.is_empty(), NOT_HTTP);
            if size == 0 {
                return Ok(());
            }
        }
        bail!("the response has too many chunks")
    }

    /// Writes a successful response's body to `target`, and returns its status. Any other is a [`StatusError`].
    fn exchange(
        &mut self,
        method: &str,
        path: &str,
        body: &[u8],
        max_bytes: u64,
        target: &mut dyn Write,
    ) -> Result<u16> {
        let head = self.send(method, path, body).context("the console did not respond")?;
        let (status, length) = parse_head(&head)?;
        if (200..300).contains(&status) {
            return self.read_body(length, max_bytes, target).map(|()| status);
        }
        let mut body = Vec::new();
        self.read_body(length, MAX_ERROR_BYTES, &mut body)?;
        let response: ErrorResponse = serde_json::from_slice(&body).with_context(|| {
            format!("HTTP status {status} is not from the agent API; check the address and port")
        })?;
        Err(StatusError { status, message: response.error.chars().take(MAX_ERROR_CHARS).collect() }.into())
    }

    pub(crate) fn post<T: DeserializeOwned>(&mut self, path: &str, request: &impl Serialize) -> Result<T> {
        let mut body = Vec::new();
        self.exchange("POST", path, &serde_json::to_vec(request)?, MAX_JSON_BYTES, &mut body)?;
        serde_json::from_slice(&body).context("cannot understand the response; update the agent")
    }

    pub(crate) fn check_in(&mut self, trusted_pin: Option<Pin>) -> Result<Enrollment> {
        self.post(CHECK_IN_PATH, &CheckInRequest { info: agent_info(), trusted_pin })
    }

    pub(crate) fn report_status(&mut self) -> Result<ReportStatus> {
        let status = self.post(REPORT_STATUS_PATH, &serde_json::Map::new());
        status.context("cannot ask the cluster about the agent's reports")
    }

    pub(crate) fn get(&mut self, path: &str, max_bytes: u64, target: &mut dyn Write) -> Result<()> {
        self.exchange("GET", path, b"", max_bytes, target).map(drop)
    }

    pub(super) fn send_report(&mut self, name: &str, content: &[u8]) -> Result<SendOutcome> {
        match self.exchange(
            "PUT",
            &format!("{REPORTS_PREFIX}{name}"),
            content,
            MAX_ERROR_BYTES,
            &mut io::sink(),
        ) {
            Ok(204) => Ok(SendOutcome::Stored),
            Ok(status) => bail!("HTTP status {status} is not from the agent API; check the address and port"),
            Err(error) => match status_of(&error) {
                Some(413) => Ok(SendOutcome::too_large(content)),
                Some(400) => Ok(SendOutcome::Refused(format!("refuses it with {error}"))),
                _ => Err(error),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_status_and_length() {
        let parse = |headers: &str| parse_head(&format!("HTTP/1.1 200 OK\r\n{headers}\r\n")).ok();
        assert_eq!(parse(""), Some((200, Some(0))));
        assert_eq!(parse("Content-LENGTH: 12\r\n"), Some((200, Some(12))));
        assert_eq!(parse("transfer-encoding: chunked\r\n"), Some((200, None)));
        assert_eq!(parse("content-length: -1\r\n"), None);
        assert!(parse_head("SEND OK\r\n\r\n").is_err());
    }
}
