//! One connection to the SQL port. The console verifies the password itself and forwards only checked statements, so no
//! account of the database can be reached through the port.

use super::protocol::{self, CHALLENGE_LEN};
use elpis_console_core::app::App;
use elpis_console_core::auth::security_log::{self, SecurityEvent};
use elpis_console_core::auth::sql::{database_endpoint, run_query};
use elpis_console_core::http::throttle::Throttle;
use elpis_store::sql::{
    Assignment, AuthMethod, MAX_STATEMENT_BYTES, PasswordVerifier, Query, SQL_USER, SessionSettings,
    SqlAccess, SqlError, Statement, classify, schema_name,
};
use std::io::{Error, Result};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(15);
const IDLE_TIMEOUT: Duration = Duration::from_secs(3600);
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_RESULT_BYTES: usize = 32 << 20;

const COM_QUIT: u8 = 0x01;
const COM_INIT_DB: u8 = 0x02;
const COM_QUERY: u8 = 0x03;
const COM_PING: u8 = 0x0e;
const COM_RESET_CONNECTION: u8 = 0x1f;

/// What all sessions share.
pub(super) struct Shared {
    pub(super) app: Arc<App>,
    pub(super) access: watch::Receiver<SqlAccess>,
    pub(super) tls: TlsAcceptor,
    pub(super) audit_limit: Throttle,
}

/// A stream of packets. It has no read buffer, so that TLS can begin after any packet.
struct Packets<S> {
    stream: S,
    sequence: u8,
}

type Connection = Packets<TlsStream<TcpStream>>;

impl<S: AsyncRead + AsyncWrite + Unpin> Packets<S> {
    async fn read(&mut self) -> Result<Vec<u8>> {
        let mut header = [0; 4];
        self.stream.read_exact(&mut header).await?;
        self.sequence = header[3].wrapping_add(1);
        let len = u32::from_le_bytes([header[0], header[1], header[2], 0]) as usize;
        if len > MAX_STATEMENT_BYTES + 1 {
            return self
                .refuse(1153, "08S01", &format!("a statement must have at most {MAX_STATEMENT_BYTES} bytes"))
                .await;
        }
        let mut message = vec![0; len];
        self.stream.read_exact(&mut message).await?;
        Ok(message)
    }

    async fn write_framed(&mut self, packets: &[u8]) -> Result<()> {
        let write = async {
            self.stream.write_all(packets).await?;
            self.stream.flush().await
        };
        timeout(WRITE_TIMEOUT, write).await?
    }

    async fn write(&mut self, message: &[u8]) -> Result<()> {
        let mut packets = Vec::new();
        protocol::frame(&mut packets, &mut self.sequence, message);
        self.write_framed(&packets).await
    }

    /// Sends an error, and fails with it so that the connection is closed.
    async fn refuse<T>(&mut self, number: u16, state: &str, text: &str) -> Result<T> {
        self.write(&protocol::error(number, state, text)).await?;
        Err(Error::other(text))
    }
}

/// Counts a signed-in client until it is dropped.
struct ConnectionCount<'a>(&'a AtomicU32);

impl Drop for ConnectionCount<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Serves a client until it leaves, or until its password is replaced.
pub(super) async fn run(shared: &Shared, stream: TcpStream, from: SocketAddr) -> Result<()> {
    stream.set_nodelay(true)?;
    let (mut connection, password) =
        timeout(HANDSHAKE_TIMEOUT, Box::pin(sign_in(shared, stream, from))).await??;
    let (count, max) = (&shared.app.sql.connections, shared.access.borrow().settings.max_connections);
    let (others, _count) = (count.fetch_add(1, Ordering::Relaxed), ConnectionCount(count));
    if others >= max {
        let text =
            format!("too many connections: this node accepts {max}; close some, or raise max_connections");
        return connection.refuse(1040, "08004", &text).await;
    }
    connection.write(&protocol::OK).await?;
    let mut access = shared.access.clone();
    let replaced = async {
        let _ = access.wait_for(|access| access.password.as_ref() != Some(&password)).await;
    };
    tokio::select! {
        result = Box::pin(serve_commands(shared, &mut connection)) => result,
        () = replaced => Ok(()),
    }
}

/// Returns a challenge of printable characters, because clients treat it as a C string.
fn new_challenge() -> Result<[u8; CHALLENGE_LEN]> {
    let mut challenge = [0; CHALLENGE_LEN];
    aws_lc_rs::rand::fill(&mut challenge).map_err(|_| Error::other("the random number generator failed"))?;
    Ok(challenge.map(|byte| b'0' + byte % 64))
}

/// Performs the handshake up to the final OK. Returns the connection and the password that the client has proven.
async fn sign_in(
    shared: &Shared,
    stream: TcpStream,
    from: SocketAddr,
) -> Result<(Connection, PasswordVerifier)> {
    let (access, challenge) = (shared.access.borrow().clone(), new_challenge()?);
    let mut plain = Packets { stream, sequence: 0 };
    plain.write(&protocol::greeting(&access.server_version, from.port().into(), &challenge)).await?;
    if !protocol::is_ssl_request(&plain.read().await?) {
        return plain.refuse(3159, "HY000", "this port requires TLS; enable it in the client").await;
    }
    let mut connection = Packets { stream: shared.tls.accept(plain.stream).await?, sequence: plain.sequence };
    let response = connection.read().await?;
    let Some(login) = protocol::parse_login(&response) else {
        return connection.refuse(1043, "08S01", "the handshake is invalid").await;
    };
    // A client that prefers another method than the greeting's may send no proof until the server requests it.
    let (method, proof) = match login.method {
        Some(method) if !login.proof.is_empty() => (method, login.proof.to_vec()),
        method => {
            let method = method.unwrap_or(AuthMethod::Native);
            connection.write(&protocol::auth_switch(method, &challenge)).await?;
            (method, connection.read().await?)
        }
    };
    let is_proven = |password: &PasswordVerifier| password.accepts(method, &challenge, &proof);
    let password =
        access.password.filter(|password| is_proven(password) && login.user == SQL_USER.as_bytes());
    audit_sign_in(shared, from, password.is_none()).await;
    let Some(password) = password else {
        return connection.refuse(1045, "28000", "access denied: wrong user name or password").await;
    };
    if method == AuthMethod::CachingSha2 {
        connection.write(&protocol::FAST_AUTH_SUCCESS).await?;
    }
    if !login.schema.is_empty()
        && let Err(text) = check_schema(&shared.app, login.schema)
    {
        return connection.refuse(1044, "42000", &text).await;
    }
    Ok((connection, password))
}

async fn audit_sign_in(shared: &Shared, from: SocketAddr, is_refused: bool) {
    let address = &from.ip().to_string();
    if shared.audit_limit.acquire(&format!("{address} {is_refused}"), Instant::now()).is_ok() {
        let summary = if is_refused { "wrong user name or password" } else { "connected to the SQL port" };
        let event = SecurityEvent {
            user: SQL_USER,
            source: "sql",
            address,
            operation: "sql sign-in",
            is_refused,
            summary,
        };
        Box::pin(security_log::record(&shared.app, event)).await;
    }
}

fn check_schema(app: &App, name: &[u8]) -> std::result::Result<(), String> {
    let endpoint = database_endpoint(app).ok_or("the database is not ready")?;
    let schema = schema_name(&endpoint).map_err(|error| error.to_string())?;
    if name == schema.as_bytes() {
        Ok(())
    } else {
        Err(format!("access denied: only the database {schema} is available"))
    }
}

/// Completes when the client disconnects, unless it has sent another command, which stays in the stream.
async fn disconnected(stream: &mut (impl AsyncBufRead + Unpin)) {
    let has_data = stream.fill_buf().await.is_ok_and(|data| !data.is_empty());
    if has_data {
        std::future::pending::<()>().await;
    }
}

async fn serve_commands(shared: &Shared, connection: &mut Connection) -> Result<()> {
    let mut session = SessionSettings::default();
    loop {
        let message = timeout(IDLE_TIMEOUT, connection.read()).await??;
        let statement = match message.split_first() {
            None | Some((&COM_QUIT, _)) => return Ok(()),
            Some((&COM_PING, _)) => Ok(Statement::Ignored),
            Some((&COM_RESET_CONNECTION, _)) => {
                session = SessionSettings::default();
                Ok(Statement::Ignored)
            }
            Some((&COM_INIT_DB, name)) => Ok(Statement::Use(String::from_utf8_lossy(name).into_owned())),
            Some((&COM_QUERY, text)) => str::from_utf8(text)
                .map_err(|_| "the statement is not UTF-8 text".to_owned())
                .and_then(classify),
            Some(_) => {
                Err("this port accepts only text queries; turn off server-side prepared statements"
                    .to_owned())
            }
        };
        let outcome = match statement {
            Ok(Statement::Query(query)) => {
                let access = shared.access.borrow().clone();
                let run =
                    Box::pin(run_query(&shared.app, &access, (query, session.clone()), MAX_RESULT_BYTES));
                // Some drivers cancel a statement by disconnecting. This removes it from the queue.
                let outcome = tokio::select! {
                    biased;
                    () = disconnected(&mut connection.stream) => return Ok(()),
                    outcome = run => outcome,
                };
                match outcome {
                    Ok((result, _permit)) => {
                        let mut packets = Vec::new();
                        protocol::frame_result(&mut packets, &mut connection.sequence, &result);
                        drop(result);
                        connection.write_framed(&packets).await?;
                        continue;
                    }
                    Err(error) => Err(error),
                }
            }
            Ok(Statement::Use(name)) => {
                check_schema(&shared.app, name.as_bytes()).map_err(SqlError::rejected)
            }
            Ok(Statement::Set(assignments)) => {
                let (changed, mut outcome) = (session.with(&assignments), Ok(()));
                // Only the database knows which zones it accepts.
                if assignments.iter().any(|one| matches!(one, Assignment::TimeZone(_))) {
                    let access = shared.access.borrow().clone();
                    let probe = (Query::probe(), changed.clone());
                    outcome =
                        Box::pin(run_query(&shared.app, &access, probe, MAX_RESULT_BYTES)).await.map(drop);
                }
                outcome.map(|()| session = changed)
            }
            Ok(Statement::Ignored) => Ok(()),
            Err(why) => Err(SqlError::rejected(why)),
        };
        connection
            .write(
                &outcome.map_or_else(|error| protocol::statement_error(&error), |()| protocol::OK.to_vec()),
            )
            .await?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[test]
    fn detects_a_disconnect_without_consuming_a_command() {
        let (mut closed, mut pipelined): (&[u8], &[u8]) = (&[], &[COM_PING]);
        assert!(disconnected(&mut closed).now_or_never().is_some());
        assert!(disconnected(&mut pipelined).now_or_never().is_none());
        assert_eq!(pipelined, [COM_PING]);
    }
}
