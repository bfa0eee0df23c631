//! Decodes messages so that an irregular value affects no other.
//!
//! The library rejects a whole message for one malformed value, and cuts numbers down to 32 bits. Such values get a private
//! tag here, with which the library passes their bytes on to [`crate::decode_value`].

use async_snmp::ber::Decoder;
use async_snmp::ber::tag::{application::GAUGE32, universal::INTEGER};
use async_snmp::message::{CommunityMessage, ScopedPdu};
use async_snmp::{DecodeConfig, Result, Value};
use bytes::Bytes;

pub(crate) const MALFORMED: u8 = 0xdc;
pub(crate) const WIDE_INTEGER: u8 = 0xdd;
pub(crate) const WIDE_GAUGE: u8 = 0xde;

/// Decodes a message of version 1 or 2c.
///
/// # Errors
/// If more than its values is malformed.
pub fn decode_community_message(data: &Bytes) -> Result<CommunityMessage> {
    decode(data, |data, config| Ok(CommunityMessage::decode(data, config)?.value))
}

/// Decodes the authenticated and decrypted content of a version 3 message.
///
/// # Errors
/// If more than its values is malformed.
pub fn decode_scoped_pdu(data: &Bytes) -> Result<ScopedPdu> {
    decode(data, |data, config| ScopedPdu::decode(&mut Decoder::new(data).with_decode_config(config)))
}

fn decode<T>(data: &Bytes, parse: impl Fn(Bytes, DecodeConfig) -> Result<T>) -> Result<T> {
    parse(data.clone(), config(false)).or_else(|_| parse(tag_irregular_values(data)?, config(true)))
}

fn config(truncates: bool) -> DecodeConfig {
    let mut config = DecodeConfig::DEFAULT;
    config.truncate_numeric_values = truncates;
    config.malformed_exception_payloads = true;
    // A counter that seems to be 0 for one reading would cause a spike.
    config.empty_counter64_as_zero = false;
    config
}

fn tag_irregular_values(data: &Bytes) -> Result<Bytes> {
    // In every version, the PDU is the last field of a sequence, and the bindings are the last field of the PDU.
    let mut bindings = last_field(last_field(Decoder::new(data.clone()).read_sequence()?)?)?;
    let mut tagged = data.to_vec();
    while !bindings.is_empty() {
        let mut binding = bindings.read_sequence()?;
        binding.skip_tlv()?;
        let (offset, length) = (binding.offset(), binding.remaining());
        if let Some(tag) = private_tag(&binding.read_bytes(length)?) {
            tagged[offset] = tag;
        }
    }
    Ok(tagged.into())
}

fn last_field(mut fields: Decoder<'_>) -> Result<Decoder<'_>> {
    loop {
        fields.read_tag()?;
        let length = fields.read_length()?;
        let content = fields.sub_decoder(length)?;
        if fields.is_empty() {
            return Ok(content);
        }
    }
}

/// Returns the tag for an encoded value that the library would not read correctly.
fn private_tag(value: &Bytes) -> Option<u8> {
    let is_readable = |truncates| {
        Value::decode(&mut Decoder::new(value.clone()).with_decode_config(config(truncates))).is_ok()
    };
    match *value.first()? {
        _ if is_readable(false) => None,
        _ if !is_readable(true) => Some(MALFORMED),
        INTEGER => Some(WIDE_INTEGER),
        GAUGE32 => Some(WIDE_GAUGE),
        // Counters and time ticks are meant to wrap.
        _ => None,
    }
}
