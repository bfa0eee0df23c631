//! Compares this machine's clock with the cluster's. Tentacle carries no time, so it is taken from the `Date` header of
//! the console.

use crate::delivery::connection::TcpServer;
use crate::delivery::tls::TlsSettings;
use anyhow::{Result, bail};
use jiff::Timestamp;
use jiff::fmt::rfc2822::DateTimeParser;
use std::sync::Arc;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(5);
const MAX_HEADERS: usize = 100;

/// Returns the number of seconds by which this machine's clock is ahead.
pub(crate) fn offset_s(host: &str, port: u16) -> Result<i64> {
    let tls = Some(Arc::new(TlsSettings::unverified()?));
    let console = TcpServer { host: host.to_owned(), port, tls, password: None, timeout: TIMEOUT };
    // The errors of these steps advise about Tentacle's settings, which do not apply here.
    let Ok(mut connection) =
        console.resolve().and_then(|addresses| console.handshake(console.connect(&addresses)?))
    else {
        bail!("no HTTPS server responds there; check --console-port")
    };
    connection.request(b"HEAD /healthz HTTP/1.0\r\n\r\n")?;
    for _ in 0..MAX_HEADERS {
        match connection.read_line()?.split_once(':') {
            Some((name, date)) if name.eq_ignore_ascii_case("date") => {
                return Ok(Timestamp::now().as_second()
                    - DateTimeParser::new().parse_timestamp(date.trim())?.as_second());
            }
            Some(_) => {}
            None => break,
        }
    }
    bail!("the response has no Date header")
}
