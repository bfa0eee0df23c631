//! Answers SNMPv2c requests as a read-only device would, whatever their community is.

pub use async_snmp::Value;

use async_snmp::message::CommunityMessage;
use async_snmp::{Oid, PduType, ResponsePdu, VarBind, Version};
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};

/// A bulk response gets no further row once it has this many values.
const MAX_BULK_VALUES: usize = 60;

/// A device's values by OID.
pub type Objects = BTreeMap<Vec<u32>, Value>;

/// Returns the response to a datagram, or `None` if that is no request to read.
pub fn respond(objects: &Objects, datagram: &[u8]) -> Option<Vec<u8>> {
    let message = elpis_snmp::decode_community_message(&datagram.to_vec().into()).ok()?;
    let request = message.pdu().standard().filter(|_| message.version() == Version::V2c)?;
    let get = |asked: &VarBind| {
        VarBind::new(asked.oid.clone(), objects.get(asked.oid.arcs()).cloned().unwrap_or(Value::NoSuchObject))
    };
    let next =
        |asked: &VarBind| match objects.range::<[u32], _>((Excluded(asked.oid.arcs()), Unbounded)).next() {
            Some((oid, value)) => VarBind::new(Oid::from_slice(oid), value.clone()),
            None => VarBind::new(asked.oid.clone(), Value::EndOfMibView),
        };
    let mut values: Vec<VarBind> = match request.pdu_type() {
        PduType::GetRequest => request.varbinds().iter().map(get).collect(),
        PduType::GetNextRequest | PduType::GetBulkRequest => request.varbinds().iter().map(next).collect(),
        _ => return None,
    };
    if let Some((non_repeaters, repetitions)) = request.get_bulk_fields() {
        let width = values.len().saturating_sub(non_repeaters as usize);
        for _ in 1..(repetitions as usize).min(MAX_BULK_VALUES / width.max(1)) {
            let row: Vec<VarBind> = values[values.len() - width..].iter().map(next).collect();
            values.extend(row);
        }
    }
    let response = ResponsePdu::success(Version::V2c, request.request_id(), values).ok()?;
    Some(CommunityMessage::v2c(message.community().clone(), response).ok()?.encode().ok()?.to_vec())
}
