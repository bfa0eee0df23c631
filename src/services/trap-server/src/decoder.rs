//! Checks the credentials of a datagram, and converts it to a trap. Performs no I/O.

use crate::rejection::Rejection;
use crate::usm::{AnyError, Engine, Refusal, UserKeys};
use crate::variable;
use async_snmp::ber::Decoder as BerDecoder;
use async_snmp::message::{CommunityMessage, CommunityPdu};
use async_snmp::{MasterKeys, Pdu, PduType, ResponsePdu, TrapV1Pdu, Value, VarBind, Version, oid};
use aws_lc_rs::digest::{SHA256, digest};
use bytes::Bytes;
use elpis_monitor::trap::{SnmpVersion, Trap, TrapReceiverSettings, TrapUser};
use std::collections::HashMap;
use std::net::IpAddr;

/// The value of a message's version field for SNMPv3.
const WIRE_VERSION_3: i32 = 3;
/// Maximum length of an OID as text: 128 numbers of ten digits.
const MAX_OID_BYTES: usize = 128 * 11;

/// The settings, with the users' passwords converted to keys.
#[derive(Clone)]
#[expect(missing_debug_implementations, reason = "it holds keys")]
pub struct Policy {
    pub(crate) settings: TrapReceiverSettings,
    engine_id: Bytes,
    users: HashMap<Vec<u8>, UserKeys>,
}

impl Policy {
    /// Derives the keys, which takes milliseconds for each password. A user whose keys cannot be derived is omitted.
    pub fn new(settings: TrapReceiverSettings, engine_id: Vec<u8>) -> Policy {
        let entry = |user: &TrapUser| match derive_keys(user) {
            Ok(keys) => Some((user.name.clone().into_bytes(), keys)),
            Err(error) => {
                tracing::warn!(user = user.name, %error, "this user's traps are rejected; correct its settings");
                None
            }
        };
        let users = settings.users.iter().filter_map(entry).collect();
        Policy { settings, engine_id: engine_id.into(), users }
    }
}

fn derive_keys(user: &TrapUser) -> Result<UserKeys, AnyError> {
    user.validate()?;
    let Some(authentication) = user.auth_protocol else { return Ok(None) };
    let keys = MasterKeys::new(authentication.name().parse()?, user.auth_password.as_bytes())?;
    Ok(Some(match user.priv_protocol {
        Some(privacy) => keys.with_privacy(privacy.long_name().parse()?, user.priv_password.as_bytes())?,
        None => keys,
    }))
}

/// An accepted trap or inform.
#[derive(Debug)]
pub struct Notification {
    /// Its content.
    pub trap: Trap,
    /// The response to an inform.
    pub response: Option<Bytes>,
}

/// Decodes datagrams according to a [`Policy`].
#[expect(missing_debug_implementations, reason = "it holds keys")]
pub struct Decoder {
    /// The accepted communities; `None` = any.
    communities: Option<Vec<String>>,
    engine: Engine,
    /// The key of the last trap. It starts at a random value, so that nodes and restarts never share keys.
    last_key: u128,
}

impl Decoder {
    /// Returns a decoder that accepts nothing yet.
    pub fn new() -> Result<Decoder, AnyError> {
        let mut random = [0; 16];
        aws_lc_rs::rand::fill(&mut random).map_err(|_| "the system provides no random numbers")?;
        Ok(Decoder {
            communities: Some(Vec::new()),
            engine: Engine::new()?,
            last_key: u128::from_be_bytes(random),
        })
    }

    /// Replaces the policy.
    pub fn configure(&mut self, policy: Policy) {
        self.communities = (!policy.settings.accepts_any_community()).then_some(policy.settings.communities);
        self.engine.configure(policy.engine_id, policy.users);
    }

    /// Checks and converts one datagram.
    pub fn decode(&mut self, data: &Bytes, source: IpAddr, now_ms: i64) -> Result<Notification, Refusal> {
        let version =
            BerDecoder::new(data.clone()).read_sequence().and_then(|mut fields| fields.read_integer());
        let mut notification = if version.map_err(|_| Rejection::Malformed)? == WIRE_VERSION_3 {
            let (pdu, exchange) = self.engine.open(data, now_ms)?;
            convert(SnmpVersion::V3, &pdu, source, |response| self.engine.seal(response, &exchange, now_ms))?
        } else {
            self.decode_community_message(data, source)?
        };
        let trap = &mut notification.trap;
        if trap.oid.len().max(trap.enterprise.len()) > MAX_OID_BYTES {
            return Err(Rejection::Malformed.into());
        }
        // Relays append the device's address, which must not be cut off.
        let device = trap.variables.iter().find(|one| one.device_address().is_some()).cloned();
        variable::limit_size(&mut trap.variables);
        if let Some(device) = device.filter(|one| !trap.variables.contains(one)) {
            trap.variables.retain(|one| one.oid != device.oid);
            trap.variables.push(device);
        }
        if !trap.is_inform {
            self.last_key = self.last_key.wrapping_add(1);
            trap.key = format!("{:032x}", self.last_key);
        }
        (trap.source, trap.received_ms) = (source.to_string(), now_ms);
        Ok(notification)
    }

    fn decode_community_message(&self, data: &Bytes, source: IpAddr) -> Result<Notification, Rejection> {
        let message = elpis_snmp::decode_community_message(data);
        let (version, community, pdu) = message.map_err(|_| Rejection::Malformed)?.into_parts();
        let matches = |accepted: &String| community.matches(accepted);
        if self.communities.as_ref().is_some_and(|list| !list.iter().any(matches)) {
            return Err(Rejection::Community);
        }
        match pdu {
            CommunityPdu::TrapV1(pdu) => Ok(Notification { trap: convert_v1(&pdu, source)?, response: None }),
            CommunityPdu::Standard(pdu) if version == Version::V2c => {
                let encode = |response| Ok(CommunityMessage::v2c(community, response)?.encode()?);
                convert(SnmpVersion::V2c, &pdu, source, encode)
            }
            CommunityPdu::Standard(_) => Err(Rejection::NotNotification),
        }
    }
}

fn convert_v1(pdu: &TrapV1Pdu, source: IpAddr) -> Result<Trap, Rejection> {
    let generic = u8::try_from(pdu.generic_trap().as_i32()).map_err(|_| Rejection::Malformed)?;
    let mut variables: Vec<_> = pdu.varbinds().iter().map(variable::convert).collect();
    // A relayed trap names the device that it came from. RFC 3584 passes that on as snmpTrapAddress.0.
    let agent = IpAddr::from(pdu.agent_addr());
    if agent != source && !agent.is_unspecified() {
        let address = VarBind::new(oid!(1, 3, 6, 1, 6, 3, 18, 1, 3, 0), Value::IpAddress(pdu.agent_addr()));
        variables.push(variable::convert(&address));
    }
    // The number becomes part of an OID, so it is unsigned.
    let specific = i64::from(pdu.specific_trap() as u32);
    let trap = Trap::from_v1(&pdu.enterprise().to_string(), generic, specific, variables);
    Ok(Trap { uptime: pdu.time_stamp(), ..trap })
}

/// Converts a trap or inform of version 2c or 3. `encode` turns a response into a message.
fn convert(
    version: SnmpVersion,
    pdu: &Pdu,
    source: IpAddr,
    encode: impl FnOnce(Pdu) -> Result<Bytes, AnyError>,
) -> Result<Notification, Rejection> {
    let is_inform = match pdu.pdu_type() {
        PduType::TrapV2 => false,
        PduType::InformRequest => true,
        _ => return Err(Rejection::NotNotification),
    };
    let variables = pdu.varbinds().iter().map(variable::convert).collect();
    let is_oid = |trap: &Trap| trap.oid.split('.').all(|arc| arc.parse::<u32>().is_ok());
    let trap = Trap::from_bindings(version, variables).filter(is_oid).ok_or(Rejection::Malformed)?;
    if !is_inform {
        return Ok(Notification { trap, response: None });
    }
    // A response repeats the variables. Obsolete types cannot be encoded, and senders only compare the request ID.
    let respond = |variables| ResponsePdu::success(Version::V2c, pdu.request_id(), variables);
    let response = respond(pdu.varbinds().to_vec()).or_else(|_| respond(Vec::new()));
    let response = response.ok().and_then(|response| encode(response.into_raw()).ok());
    let key = inform_key(source, pdu.request_id(), &trap);
    Ok(Notification {
        trap: Trap { key, is_inform, ..trap },
        response: Some(response.ok_or(Rejection::Malformed)?),
    })
}

/// Returns a key that is the same for all retransmissions of an inform, on every node.
fn inform_key(source: IpAddr, request_id: i32, trap: &Trap) -> String {
    let content = format!("{source} {request_id} {} {}", trap.uptime, trap.line());
    hex::encode(&digest(&SHA256, content.as_bytes()).as_ref()[..16])
}
