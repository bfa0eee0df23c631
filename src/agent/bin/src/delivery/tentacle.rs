//! A blocking Tentacle client. The cluster's client is not used, because it needs an async runtime.

use super::connection::{Connection, TcpServer};
use super::endpoint::SendOutcome;
use anyhow::{Context, Result, anyhow, bail, ensure};
use md5::{Digest, Md5};
use std::io::{self, ErrorKind, Write};

impl TcpServer {
    /// Sends the password, if one is configured.
    pub(crate) fn authenticate(&self, connection: &mut Connection) -> Result<()> {
        let Some(password) = &self.password else { return Ok(()) };
        let request = format!("PASS {}\n", hex::encode(Md5::digest(Md5::digest(password))));
        match connection.request(request.as_bytes()) {
            Ok(response) if response == "PASS OK" => Ok(()),
            Err(error) if error.kind() == ErrorKind::TimedOut => Err(connection.explain(&error)),
            _ => bail!(
                "the server refused the password; check that server_pwd and server_ssl match the server's settings"
            ),
        }
    }
}

impl Connection {
    fn explain(&self, error: &io::Error) -> anyhow::Error {
        match (error.kind(), self.is_tls()) {
            (ErrorKind::TimedOut, _) => anyhow!(
                "no response within {} s; the server or the network is overloaded",
                self.timeout.as_secs()
            ),
            // A Tentacle server refuses a client by closing the connection.
            (_, false) => {
                anyhow!(
                    "the server closed the connection; check server_port, or it may require server_ssl 1 or server_pwd"
                )
            }
            (_, true) => anyhow!(
                "the connection ended ({error}); check server_port, or the server may require server_pwd or a client certificate"
            ),
        }
    }

    /// Tests whether the server accepts commands, by requesting a file that does not exist.
    pub(crate) fn probe(&mut self) -> Result<()> {
        let response =
            self.request(b"RECV <elpis-agent-check.md5>\n").map_err(|error| self.explain(&error))?;
        ensure!(
            response.starts_with("RECV "),
            "this is not a Tentacle server, which would not respond {response:?}; check server_port"
        );
        Ok(())
    }

    pub(super) fn send(&mut self, name: &str, content: &[u8]) -> Result<SendOutcome> {
        for message in [format!("SEND <{name}> SIZE {}\n", content.len()).as_bytes(), content] {
            match self.request(message).map_err(|error| self.explain(&error))?.as_str() {
                "SEND OK" => {}
                // Names are unique, so an earlier attempt has stored this report and only its response was lost.
                "SEND ERR (file already exists)" => break,
                "SEND ERR (file is too big)" => return Ok(SendOutcome::too_large(content)),
                response => bail!("the server did not accept the report: {response:?}"),
            }
        }
        Ok(SendOutcome::Stored)
    }

    /// Downloads a file of at most `max_bytes` into `target`. Returns `false` if it does not exist.
    pub(crate) fn receive(&mut self, name: &str, max_bytes: u64, target: &mut dyn Write) -> Result<bool> {
        let response =
            self.request(format!("RECV <{name}>\n").as_bytes()).map_err(|error| self.explain(&error))?;
        if response == "RECV ERR (file does not exist)" {
            return Ok(false);
        }
        let size: u64 = response
            .strip_prefix("RECV SIZE ")
            .and_then(|size| size.parse().ok())
            .with_context(|| format!("the server does not provide {name}: {response:?}"))?;
        ensure!(size <= max_bytes, "{name} has {size} bytes instead of at most {max_bytes}");
        self.write(b"RECV OK\n").map_err(|error| self.explain(&error))?;
        self.read_into(size, target).with_context(|| format!("cannot download {name}"))?;
        Ok(true)
    }

    /// Ends the session. Everything has been acknowledged, so a failure no longer matters.
    pub(crate) fn quit(mut self) {
        let _ = self.write(b"QUIT\n");
    }
}
