//! Access to another node's gateway, through an HTTP upgrade on that node's console port.
//!
//! Console certificates may be self-signed, so they are not checked. Instead, each side proves that it has the
//! cluster's key, with a MAC of the TLS channel binding. A proof is therefore useless on any other connection.

use super::{gateway, tunnel};
use aws_lc_rs::hmac;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::{CONNECTION, HOST, UPGRADE};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use elpis_console_core::app::App;
use elpis_console_core::auth::remote_sessions::{RELAY_PATH, audit_refusal};
use elpis_console_core::auth::sessions::constant_time_eq;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::http::serve::{ChannelBinding, Peer};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

const PROTOCOL: &str = "elpis-relay/1";
const PROOF_HEADER: &str = "x-elpis-proof";
const CLIENT: &str = "client";
const SERVER: &str = "server";

/// Returns the proof that `side` has the cluster's key, or `None` if this console does not have it.
fn proof(app: &App, side: &str, binding: &ChannelBinding) -> Option<String> {
    let sign = |key: &[u8], data: &[u8]| hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), data);
    let cluster_key = app.link.map().borrow().wrapping_key?;
    let key = sign(&cluster_key.0, format!("elpis remote relay {side}").as_bytes());
    Some(hex::encode(sign(key.as_ref(), &binding.0)))
}

fn has_valid_proof(app: &App, side: &str, binding: &ChannelBinding, headers: &HeaderMap) -> bool {
    let proofs = proof(app, side, binding).zip(headers.get(PROOF_HEADER));
    proofs.is_some_and(|(expected, given)| constant_time_eq(expected.as_bytes(), given.as_bytes()))
}

/// Connects to the console at `address`, and returns the stream for a [`tunnel`] to its gateway.
pub(super) async fn connect(app: &App, address: &str) -> Result<TokioIo<Upgraded>, String> {
    let describe =
        |error: &dyn std::fmt::Display| format!("cannot connect to its console at {address}: {error}");
    let stream = TcpStream::connect(address).await.map_err(|error| describe(&error))?;
    stream.set_nodelay(true).map_err(|error| describe(&error))?;
    let name = ServerName::from(stream.peer_addr().map_err(|error| describe(&error))?.ip());
    let config = elpis_tls::client::with_verifier(elpis_tls::Verifier::accept_any());
    let connector = TlsConnector::from(config.map_err(|error| describe(&error))?);
    let stream = connector.connect(name, stream).await.map_err(|error| describe(&error))?;
    let binding = ChannelBinding::of(stream.get_ref().1).ok_or_else(|| describe(&"TLS 1.3 is required"))?;
    let own_proof = proof(app, CLIENT, &binding).ok_or_else(|| describe(&"this node has no cluster key"))?;
    let request = Request::get(RELAY_PATH).header(HOST, address).header(PROOF_HEADER, own_proof);
    let request = request.header(CONNECTION, "upgrade").header(UPGRADE, PROTOCOL).body(Body::empty());
    let request = request.map_err(|error| describe(&error))?;
    let handshake = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await;
    let (mut sender, connection) = handshake.map_err(|error| describe(&error))?;
    let upgrade = async move {
        let response = sender.send_request(request).await.map_err(|error| describe(&error))?;
        match response.status() {
            StatusCode::SWITCHING_PROTOCOLS if has_valid_proof(app, SERVER, &binding, response.headers()) => {
                hyper::upgrade::on(response).await.map(TokioIo::new).map_err(|error| describe(&error))
            }
            StatusCode::SWITCHING_PROTOCOLS | StatusCode::FORBIDDEN => {
                Err(describe(&"it belongs to another cluster, or a proxy terminates TLS in front of it"))
            }
            StatusCode::BAD_GATEWAY => Err("it is not running".to_owned()),
            StatusCode::TOO_MANY_REQUESTS => Err("its console relays too many connections".to_owned()),
            status => {
                Err(describe(&format_args!("it responded with {status}; it may run an earlier release")))
            }
        }
    };
    let connection = async { connection.with_upgrades().await.map_err(|error| describe(&error)) };
    Ok(tokio::try_join!(upgrade, connection)?.0)
}

/// Connects another console of this cluster to this node's gateway. That console has authorized the session.
pub(super) async fn accept(State(app): State<Arc<App>>, mut request: Request) -> Result<Response, ApiError> {
    let binding = request.extensions().get::<ChannelBinding>();
    let binding = binding.filter(|binding| has_valid_proof(&app, CLIENT, binding, request.headers()));
    let Some(own_proof) = binding.and_then(|binding| proof(&app, SERVER, binding)) else {
        let (peer, text) =
            (request.extensions().get::<Peer>().copied(), "only the cluster's consoles may use the relay");
        audit_refusal(&app, None, peer, text).await;
        return Err(ApiError::new(StatusCode::FORBIDDEN, text));
    };
    let permit = app.remote.relay_permits.clone().try_acquire_owned();
    let permit =
        permit.map_err(|_| ApiError::new(StatusCode::TOO_MANY_REQUESTS, "too many relayed connections"))?;
    let local =
        gateway::connect_local(&app).await.map_err(|why| ApiError::new(StatusCode::BAD_GATEWAY, why))?;
    let upgrade = hyper::upgrade::on(&mut request);
    let relay = async move {
        let _permit = permit;
        tunnel::run(local, TokioIo::new(upgrade.await.map_err(std::io::Error::other)?)).await
    };
    tokio::spawn(async move {
        // The other console audits how the session ended.
        if let Some(Err(error)) = app.stop.run_until_cancelled(relay).await {
            tracing::debug!(%error, "a relayed connection ended");
        }
    });
    let headers = [(CONNECTION, "upgrade"), (UPGRADE, PROTOCOL)];
    Ok((StatusCode::SWITCHING_PROTOCOLS, headers, [(PROOF_HEADER, own_proof)], ()).into_response())
}
