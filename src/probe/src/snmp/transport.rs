//! Sends one SNMP request and receives its response.

use super::batch::Answer;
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
const SOCKETS: usize = 32;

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
pub(super) struct Sockets {
    four: [OnceCell<UdpTransport>; SOCKETS],
    six: [OnceCell<UdpTransport>; SOCKETS],
}

impl Sockets {
    /// Returns the socket for `target`, opening it if necessary.
    pub(super) async fn open(&self, target: IpAddr) -> async_snmp::Result<&UdpTransport> {
        let (cells, any) = if target.is_ipv4() { (&self.four, "0.0.0.0:0") } else { (&self.six, "[::]:0") };
        cells[place(target)].get_or_try_init(|| UdpTransport::bind(any)).await
    }
}

/// Sends one GET request for `oids`. Retries are left to the caller, so that the lease is checked before each
/// packet.
pub(super) async fn get(socket: &UdpTransport, device: &Device, oids: &[Oid], deadline: Instant) -> Answer {
    match exchange(socket, device, oids, deadline).await {
        Ok(pdu) if pdu.is_error() => {
            Answer::Refused(pdu.error_status_enum(), usize::try_from(pdu.error_index()).unwrap_or(0))
        }
        Ok(pdu) => Answer::Values(pdu.into_varbinds()),
        Err(error) if matches!(*error, Error::Timeout { .. }) => {
            Answer::Nothing(format!("no response within {} s", device.timeout.as_secs_f32()))
        }
        Err(error) => Answer::Nothing(error.to_string()),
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
    let question = RequestPdu::get((*version).into(), id, oids)?;
    let data = CommunityMessage::new(*version, community, question)?.encode()?;
    let exact = CommunityResponsePolicy::Exact;
    let registration = RequestRegistration::community(id, deadline, *version, community, exact);
    let read = |data, _| {
        let Ok(message) = CommunityMessage::decode(data, DecodeConfig::default()) else {
            return Ok(Candidate::Reject);
        };
        let message = message.value;
        let fits =
            message.version() == (*version).into() && message.community().matches(community.as_bytes());
        Ok(match message.into_pdu() {
            Some(pdu) if fits && pdu.pdu_type() == PduType::Response && pdu.request_id() == id => {
                Candidate::Accept(pdu)
            }
            _ => Candidate::Reject,
        })
    };
    handle.request_with(&data, registration, read).await
}

fn place(address: IpAddr) -> usize {
    let sum = |bytes: &[u8]| {
        bytes.iter().fold(0usize, |sum, byte| sum.wrapping_mul(31).wrapping_add(usize::from(*byte)))
    };
    let number = match address {
        IpAddr::V4(address) => sum(&address.octets()),
        IpAddr::V6(address) => sum(&address.octets()),
    };
    number % SOCKETS
}
