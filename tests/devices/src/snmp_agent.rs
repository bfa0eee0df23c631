//! An SNMP v1 and v2c agent that serves a recording in the `.snmprec` format.

mod ber;
mod recording;

pub use recording::Recording;

use ber::{INTEGER, NULL, OBJECT_IDENTIFIER, OCTET_STRING, Oid, Reader, SEQUENCE, encode, encode_integer};
use std::io::ErrorKind;
use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

const GET: u8 = 0xa0;
const GET_NEXT: u8 = 0xa1;
const RESPONSE: u8 = 0xa2;
const GET_BULK: u8 = 0xa5;
const NO_SUCH_OBJECT: [u8; 2] = [0x80, 0];
const END_OF_MIB_VIEW: [u8; 2] = [0x82, 0];
/// The error status of SNMPv1 for an object that does not exist.
const NO_SUCH_NAME: i128 = 2;
/// A response to GETBULK ends with the repetition that exceeds this size.
const MAX_BULK_BYTES: usize = 1400;

/// Responds to GET, GETNEXT and GETBULK requests until it is dropped. Like a real device, it ignores malformed requests,
/// SNMPv3 and other communities.
#[derive(Debug)]
pub struct SnmpAgent {
    /// The address of its socket.
    pub address: SocketAddr,
    socket: UdpSocket,
    is_stopping: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl SnmpAgent {
    /// Serves a recording on a free port of 127.0.0.1.
    pub fn start(community: &str, recording: Recording) -> SnmpAgent {
        SnmpAgent::serve(UdpSocket::bind("127.0.0.1:0").unwrap(), community, recording)
    }

    /// Serves a recording on a bound socket.
    pub fn serve(socket: UdpSocket, community: &str, recording: Recording) -> SnmpAgent {
        // The timeout ends the thread if the datagram that should wake it is lost.
        socket.set_read_timeout(Some(Duration::from_secs(1))).unwrap();
        let is_stopping = Arc::new(AtomicBool::new(false));
        let (receiver, flag, community) =
            (socket.try_clone().unwrap(), is_stopping.clone(), community.to_owned());
        let thread = std::thread::spawn(move || {
            let mut buffer = vec![0; 65_536];
            while !flag.load(Ordering::SeqCst) {
                match receiver.recv_from(&mut buffer) {
                    Ok((size, peer)) => {
                        if let Some(response) = respond(&buffer[..size], &community, &recording) {
                            receiver.send_to(&response, peer).unwrap();
                        }
                    }
                    Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
                    Err(error) => panic!("cannot receive an SNMP request: {error}"),
                }
            }
        });
        SnmpAgent { address: socket.local_addr().unwrap(), socket, is_stopping, thread: Some(thread) }
    }
}

impl Drop for SnmpAgent {
    fn drop(&mut self) {
        self.is_stopping.store(true, Ordering::SeqCst);
        // The datagram wakes the thread. If it cannot be sent, the read timeout does.
        let _ = self.socket.send_to(&[0], self.address);
        let has_failed = self.thread.take().is_some_and(|thread| thread.join().is_err());
        assert!(!has_failed || std::thread::panicking(), "the SNMP agent on {} has failed", self.address);
    }
}

/// Returns the response to a message, or `None` if the message is ignored.
fn respond(request: &[u8], community: &str, recording: &Recording) -> Option<Vec<u8>> {
    let mut message = Reader(Reader(request).expect(SEQUENCE)?);
    let version = message.integer()?;
    if !(0..=1).contains(&version) || message.expect(OCTET_STRING)? != community.as_bytes() {
        return None;
    }
    let (operation, pdu) = message.element()?;
    let mut pdu = Reader(pdu);
    let (id, non_repeaters, repetitions) = (pdu.integer()?, pdu.integer()?, pdu.integer()?);
    let (mut list, mut oids) = (Reader(pdu.expect(SEQUENCE)?), Vec::new());
    while !list.0.is_empty() {
        oids.push(ber::decode_oid(Reader(list.expect(SEQUENCE)?).expect(OBJECT_IDENTIFIER)?)?);
    }
    let is_v1 = version == 0;
    let mut bindings: Vec<Binding<'_>> = match operation {
        GET => oids.iter().map(|oid| (oid, recording.get(oid, is_v1).unwrap_or(&NO_SUCH_OBJECT))).collect(),
        GET_NEXT => oids.iter().map(|oid| next(recording, oid, is_v1)).collect(),
        GET_BULK if !is_v1 => bulk(recording, &oids, usize::try_from(non_repeaters).ok()?, repetitions),
        _ => return None,
    };
    let (mut status, mut index) = (0, 0);
    let is_missing = |(_, value): &Binding<'_>| *value == NO_SUCH_OBJECT || *value == END_OF_MIB_VIEW;
    if is_v1 && let Some(position) = bindings.iter().position(is_missing) {
        (status, index) = (NO_SUCH_NAME, position as i128 + 1);
        bindings = oids.iter().map(|oid| (oid, &[NULL, 0][..])).collect();
    }
    let list: Vec<u8> =
        bindings.iter().flat_map(|(oid, value)| encode(SEQUENCE, &[&ber::encode_oid(oid), value])).collect();
    let header = [id, status, index].map(|number| encode_integer(INTEGER, number)).concat();
    let pdu = encode(RESPONSE, &[&header, &encode(SEQUENCE, &[&list])]);
    let community = encode(OCTET_STRING, &[community.as_bytes()]);
    Some(encode(SEQUENCE, &[&encode_integer(INTEGER, version), &community, &pdu]))
}

/// An OID and its encoded value.
type Binding<'a> = (&'a Oid, &'a [u8]);

fn next<'a>(recording: &'a Recording, oid: &'a Oid, is_v1: bool) -> Binding<'a> {
    recording.next(oid, is_v1).unwrap_or((oid, &END_OF_MIB_VIEW))
}

fn bulk<'a>(
    recording: &'a Recording,
    oids: &'a [Oid],
    non_repeaters: usize,
    repetitions: i128,
) -> Vec<Binding<'a>> {
    let (single, repeated) = oids.split_at(non_repeaters.min(oids.len()));
    let mut bindings: Vec<_> = single.iter().map(|oid| next(recording, oid, false)).collect();
    let (mut cursors, mut size): (Vec<&Oid>, _) = (repeated.iter().collect(), 0);
    for _ in 0..repetitions {
        let row: Vec<_> = cursors.iter().map(|oid| next(recording, oid, false)).collect();
        size += row.iter().map(|(oid, value)| oid.len() + value.len()).sum::<usize>();
        cursors = row.iter().map(|(oid, _)| *oid).collect();
        let has_ended = row.iter().all(|(_, value)| *value == END_OF_MIB_VIEW);
        bindings.extend(row);
        if has_ended || size > MAX_BULK_BYTES {
            break;
        }
    }
    bindings
}
