//! Sends one SNMP request and receives its response.

use super::batch::Response;
use async_snmp::message::CommunityMessage;
use async_snmp::{
    Candidate, Community, CommunityResponsePolicy, CommunityVersion, DecodeConfig, Error, Oid, Pdu, PduType,
    RequestPdu, RequestRegistration, Transport, UdpTransport,
};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::sync::OnceCell;
use tokio::time::Instant;

/// Number of sockets per address family. The kernel buffers only about 270 responses per socket while it is
/// not being read, and thousands arrive at once after a failover.
const SOCKETS_PER_FAMILY: usize = 32;

/// The address and parameters for querying a device.
pub(super) struct Device {
    pub(super) peer: SocketAddr,
    pub(super) version: CommunityVersion,
    pub(super) community: Community,
    /// Timeout for a response.
    pub(super) timeout: Duration,
}

/// The sockets shared by all requests, selected by target address. Each is opened on first use.
#[derive(Default)]
pub(super) struct SocketPool {
    ipv4: [OnceCell<UdpTransport>; SOCKETS_PER_FAMILY],
    ipv6: [OnceCell<UdpTransport>; SOCKETS_PER_FAMILY],
}

impl SocketPool {
    /// Returns the socket for `target`, opening it if necessary.
    pub(super) async fn get_or_open(&self, target: IpAddr) -> async_snmp::Result<&UdpTransport> {
        let (cells, bind_address) =
            if target.is_ipv4() { (&self.ipv4, "0.0.0.0:0") } else { (&self.ipv6, "[::]:0") };
        cells[socket_index(target)].get_or_try_init(|| UdpTransport::bind(bind_address)).await
    }
}

/// Sends one GET request for `oids`. Retries are left to the caller, so that the lease is checked before each
/// packet.
pub(super) async fn get(socket: &UdpTransport, device: &Device, oids: &[Oid], deadline: Instant) -> Response {
    match exchange(socket, device, oids, deadline).await {
        Ok(pdu) if pdu.is_error() => {
            Response::Error(pdu.error_status_enum(), usize::try_from(pdu.error_index()).unwrap_or(0))
        }
        Ok(pdu) => Response::Values(pdu.into_varbinds()),
        Err(error) if matches!(*error, Error::Timeout { .. }) => {
            Response::Failed(format!("no response within {} s", device.timeout.as_secs_f32()))
        }
        Err(error) => Response::Failed(error.to_string()),
    }
}

async fn exchange(
    socket: &UdpTransport,
    device: &Device,
    oids: &[Oid],
    deadline: Instant,
) -> async_snmp::Result<Pdu> {
    let Device { peer, version, community, .. } = device;
    let handle = socket.handle(*peer)?;
    let id = handle.alloc_request_id();
    let request = RequestPdu::get((*version).into(), id, oids)?;
    let data = CommunityMessage::new(*version, community, request)?.encode()?;
    let exact = CommunityResponsePolicy::Exact;
    let registration = RequestRegistration::community(id, deadline, *version, community, exact);
    let validate = |data, _| {
        let Ok(message) = CommunityMessage::decode(data, DecodeConfig::default()) else {
            return Ok(Candidate::Reject);
        };
        let message = message.value;
        let is_match =
            message.version() == (*version).into() && message.community().matches(community.as_bytes());
        Ok(match message.into_pdu() {
            Some(pdu) if is_match && pdu.pdu_type() == PduType::Response && pdu.request_id() == id => {
                Candidate::Accept(pdu)
            }
            _ => Candidate::Reject,
        })
    };
    handle.request_with(&data, registration, validate).await
}

fn socket_index(address: IpAddr) -> usize {
    let hash = |bytes: &[u8]| {
        bytes.iter().fold(0usize, |hash, byte| hash.wrapping_mul(31).wrapping_add(usize::from(*byte)))
    };
    let number = match address {
        IpAddr::V4(address) => hash(&address.octets()),
        IpAddr::V6(address) => hash(&address.octets()),
    };
    number % SOCKETS_PER_FAMILY
}
