//! Leads this node's gateway to a device in a site. The gateway still logs in, so SSH stays encrypted as far as the device.

use elpis_console_core::app::App;
use elpis_console_core::auth::sessions::constant_time_eq;
use elpis_remote_protocol::policy::Relay;
use elpis_remote_protocol::{Destination, Failure, FailureKind, Secret};
use elpis_source_api::poller::SiteRequest;
use elpis_source_api::{SiteClient, SiteResponses, decode};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use std::io::{Error, ErrorKind, Result};
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

const TOKEN_TIMEOUT: Duration = Duration::from_secs(2);
/// The number of connections that may be sending their token.
const MAX_UNVERIFIED: usize = 16;
/// A poller takes up to 13 s to resolve a name and connect.
const OPEN_TIMEOUT: Duration = Duration::from_secs(20);
/// The time for the gateway to deliver the last input after its session has ended.
const CLOSE_GRACE: Duration = Duration::from_secs(3);
const MAX_MESSAGE_CHARS: usize = 600;

/// Opens a port that leads to a destination in a site. Dropping the handle closes the port, and soon its connections.
pub(super) async fn listen(
    app: &App,
    site: &str,
    destination: &Destination,
    allows_local: bool,
) -> Result<(Relay, AbortOnDropHandle<()>)> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    let mut random = [0; 16];
    aws_lc_rs::rand::fill(&mut random).map_err(Error::other)?;
    let token = hex::encode(random);
    let relay = Relay { address: listener.local_addr()?, token: Secret(token.clone()) };
    let (host, port) = match &destination.repeater {
        Some(repeater) => (repeater.host.clone(), repeater.port),
        None => (destination.host.clone(), destination.port),
    };
    let (client, request) =
        (SiteClient::new(&app.link, site), SiteRequest::Tunnel { host, port, allows_local });
    let accept = async move {
        let (mut unverified, closed) = (FuturesUnordered::new(), CancellationToken::new());
        let _guard = closed.drop_guard_ref();
        loop {
            tokio::select! {
                accepted = listener.accept(), if unverified.len() < MAX_UNVERIFIED => match accepted {
                    Ok((stream, _)) => unverified.push(verify(stream, &token)),
                    Err(error) => return tracing::warn!(%error, "cannot accept the remote gateway's connection"),
                },
                Some(verified) = unverified.next() => match verified {
                    Ok(stream) => {
                        tokio::spawn(relay_one(stream, client.clone(), request.clone(), closed.clone()));
                    }
                    Err(error) => tracing::warn!(%error, "refused a connection that is not the remote gateway's"),
                },
            }
        }
    };
    Ok((relay, AbortOnDropHandle::new(tokio::spawn(accept))))
}

async fn verify(mut stream: TcpStream, token: &str) -> Result<TcpStream> {
    let mut given = vec![0; token.len()];
    timeout(TOKEN_TIMEOUT, stream.read_exact(&mut given)).await??;
    stream.set_nodelay(true)?;
    constant_time_eq(&given, token.as_bytes())
        .then_some(stream)
        .ok_or_else(|| ErrorKind::PermissionDenied.into())
}

async fn relay_one(
    mut stream: TcpStream,
    client: SiteClient,
    request: SiteRequest,
    closed: CancellationToken,
) {
    let relay = async {
        let opened = open(&client, &request).await;
        let reply = serde_json::to_vec(&opened.as_ref().map(|(_, address)| address))?;
        stream.write_u16(u16::try_from(reply.len()).map_err(Error::other)?).await?;
        stream.write_all(&reply).await?;
        match opened {
            Ok((responses, _)) => responses.carry(stream).await,
            Err(_) => Ok(()),
        }
    };
    tokio::select! {
        // The gateway notices it too, and the session's end is audited.
        result = Box::pin(relay) => if let Err(error) = result {
            tracing::debug!(%error, "a connection through a poller was interrupted");
        },
        () = async { closed.cancelled().await; sleep(CLOSE_GRACE).await } => {}
    }
}

async fn open(
    client: &SiteClient,
    request: &SiteRequest,
) -> std::result::Result<(SiteResponses, SocketAddr), Failure> {
    let unavailable = |why| Failure::new(FailureKind::SiteUnavailable, why);
    let mut responses = client.send(request).await.map_err(unavailable)?;
    let (poller, response) = responses.receive(OPEN_TIMEOUT).await.map_err(unavailable)?;
    Ok((responses, parse_response(&poller, &response)?))
}

/// A message of its own, so that it is translated separately from the reason before it.
fn describe_reporter(poller: &str) -> String {
    format!("reported by the poller {poller}")
}

/// Returns the address to which a poller has connected. It can claim only those failures that connecting can have.
fn parse_response(poller: &str, response: &[u8]) -> std::result::Result<SocketAddr, Failure> {
    use FailureKind::{Forbidden, NameNotFound, Refused, SiteUnavailable, Timeout, Unreachable};
    let outcome = match decode::<std::result::Result<String, String>>(response) {
        Ok(Ok(json)) => serde_json::from_str(&json).ok(),
        Ok(Err(why)) => Some(Err(Failure::new(SiteUnavailable, why))),
        Err(_) => None,
    };
    outcome.unwrap_or_else(|| Err(Failure::new(SiteUnavailable, "the response is invalid"))).map_err(
        |failure| {
            let is_plausible =
                matches!(failure.kind, Forbidden | NameNotFound | Refused | Timeout | Unreachable);
            let why = String::from_iter(
                failure.message.chars().filter(|c| !c.is_control()).take(MAX_MESSAGE_CHARS),
            );
            Failure::new(
                if is_plausible { failure.kind } else { SiteUnavailable },
                format!("{why}; {}", describe_reporter(poller)),
            )
        },
    )
}
