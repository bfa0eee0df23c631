//! The LDAP messages that a sign-in needs (RFC 4511). Performs no I/O.
//!
//! `ldap3` parses filters and encodes requests. Its client panics on a malformed response, which would abort the
//! console, so responses are decoded here.

use bytes::BytesMut;
use ldap3::asn1::{ASNTag, Enumerated, Integer, PL, StructureTag, TagClass, write};

const START_TLS_OID: &str = "1.3.6.1.4.1.1466.20037";
const PROTOCOL_VERSION: i64 = 3;
const WHOLE_SUBTREE: i64 = 2;
const NEVER_DEREFERENCE_ALIASES: i64 = 0;

/// The first bytes of BER elements.
pub(super) mod tag {
    pub(in crate::ldap) const INTEGER: u8 = 0x02;
    pub(in crate::ldap) const OCTET_STRING: u8 = 0x04;
    pub(in crate::ldap) const ENUMERATED: u8 = 0x0a;
    pub(in crate::ldap) const SEQUENCE: u8 = 0x30;
    pub(in crate::ldap) const SET: u8 = 0x31;
    pub(in crate::ldap) const BIND_RESPONSE: u8 = 0x61;
    pub(in crate::ldap) const SEARCH_ENTRY: u8 = 0x64;
    pub(in crate::ldap) const SEARCH_DONE: u8 = 0x65;
    pub(in crate::ldap) const SEARCH_REFERENCE: u8 = 0x73;
    pub(in crate::ldap) const EXTENDED_RESPONSE: u8 = 0x78;
}

fn primitive(class: TagClass, id: u64, content: &[u8]) -> StructureTag {
    StructureTag { class, id, payload: PL::P(content.to_vec()) }
}

fn constructed(class: TagClass, id: u64, children: Vec<StructureTag>) -> StructureTag {
    StructureTag { class, id, payload: PL::C(children) }
}

fn string(text: &str) -> StructureTag {
    primitive(TagClass::Universal, 4, text.as_bytes())
}

fn sequence(children: Vec<StructureTag>) -> StructureTag {
    constructed(TagClass::Universal, 16, children)
}

fn integer(inner: i64) -> StructureTag {
    Integer { inner, ..Integer::default() }.into_structure()
}

fn enumerated(inner: i64) -> StructureTag {
    Enumerated { inner, ..Enumerated::default() }.into_structure()
}

pub(super) fn start_tls_request() -> StructureTag {
    constructed(TagClass::Application, 23, vec![primitive(TagClass::Context, 0, START_TLS_OID.as_bytes())])
}

pub(super) fn bind_request(dn: &str, password: &str) -> StructureTag {
    let password = primitive(TagClass::Context, 0, password.as_bytes());
    constructed(TagClass::Application, 0, vec![integer(PROTOCOL_VERSION), string(dn), password])
}

/// Returns `None` if the filter is invalid.
pub(super) fn search_request(
    base: &str,
    filter: &str,
    attributes: &[&str],
    limit: u16,
) -> Option<StructureTag> {
    let (no_time_limit, with_values) = (integer(0), primitive(TagClass::Universal, 1, &[0]));
    let children = vec![
        string(base),
        enumerated(WHOLE_SUBTREE),
        enumerated(NEVER_DEREFERENCE_ALIASES),
        integer(limit.into()),
        no_time_limit,
        with_values,
        ldap3::parse_filter(filter).ok()?.into_structure(),
        sequence(attributes.iter().map(|name| string(name)).collect()),
    ];
    Some(constructed(TagClass::Application, 3, children))
}

pub(super) fn encode(id: u32, request: StructureTag) -> std::io::Result<BytesMut> {
    let mut bytes = BytesMut::new();
    write::encode_into(&mut bytes, sequence(vec![integer(id.into()), request]))?;
    Ok(bytes)
}

/// The result of an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    pub(super) code: u32,
    /// The server's diagnostic message.
    pub(super) text: String,
}

/// An entry that a search found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entry {
    pub(super) dn: String,
    pub(super) attributes: Vec<(String, Vec<Vec<u8>>)>,
}

impl Entry {
    /// Returns an attribute's values. Its name is not case-sensitive.
    pub(super) fn values(&self, name: &str) -> &[Vec<u8>] {
        let attribute = self.attributes.iter().find(|(one, _)| one.eq_ignore_ascii_case(name));
        attribute.map_or(&[], |(_, values)| values.as_slice())
    }

    /// Returns an attribute's first value, if that is text.
    pub(super) fn text(&self, name: &str) -> Option<&str> {
        str::from_utf8(self.values(name).first()?).ok()
    }
}

/// A message from the server.
#[derive(Debug, PartialEq, Eq)]
pub enum Response {
    /// The end of an operation, with the tag that says of which type.
    Done(u8, Outcome),
    /// A result of a search.
    Entry(Entry),
    /// A referral to another server.
    Reference,
}

/// Parses a big-endian number of up to four bytes.
pub(super) fn parse_number(bytes: &[u8]) -> Option<u32> {
    (1..=4)
        .contains(&bytes.len())
        .then(|| bytes.iter().fold(0, |number, &byte| number << 8 | u32::from(byte)))
}

/// Removes the first element from `input`, and returns its content if it has this tag.
fn take<'a>(input: &mut &'a [u8], expected: u8) -> Option<&'a [u8]> {
    let (&[tag, first], rest) = input.split_first_chunk()?;
    let (length, rest) = match first.checked_sub(0x80) {
        None => (first.into(), rest),
        Some(count) => {
            let (length, rest) = rest.split_at_checked(count.into())?;
            (parse_number(length)?, rest)
        }
    };
    let (content, rest) = rest.split_at_checked(usize::try_from(length).ok()?)?;
    *input = rest;
    (tag == expected).then_some(content)
}

fn take_text(input: &mut &[u8]) -> Option<String> {
    String::from_utf8(take(input, tag::OCTET_STRING)?.to_vec()).ok()
}

fn decode_entry(mut content: &[u8]) -> Option<Entry> {
    let mut entry = Entry { dn: take_text(&mut content)?, attributes: Vec::new() };
    let mut attributes = take(&mut content, tag::SEQUENCE)?;
    while !attributes.is_empty() {
        let mut attribute = take(&mut attributes, tag::SEQUENCE)?;
        let name = take_text(&mut attribute)?;
        let (mut set, mut values) = (take(&mut attribute, tag::SET)?, Vec::new());
        while !set.is_empty() {
            values.push(take(&mut set, tag::OCTET_STRING)?.to_vec());
        }
        entry.attributes.push((name, values));
    }
    Some(entry)
}

/// Decodes the content of a message into its ID and response. Controls are ignored.
pub fn decode(mut message: &[u8]) -> Option<(u32, Response)> {
    let id = parse_number(take(&mut message, tag::INTEGER)?)?;
    let operation = *message.first()?;
    let mut content = take(&mut message, operation)?;
    let response = match operation {
        tag::SEARCH_ENTRY => Response::Entry(decode_entry(content)?),
        tag::SEARCH_REFERENCE => Response::Reference,
        _ => {
            let code = parse_number(take(&mut content, tag::ENUMERATED)?)?;
            let _matched_dn = take(&mut content, tag::OCTET_STRING)?;
            let text = String::from_utf8_lossy(take(&mut content, tag::OCTET_STRING)?).into_owned();
            Response::Done(operation, Outcome { code, text })
        }
    };
    Some((id, response))
}

#[cfg(test)]
mod tests {
    use super::*;

    const ENTRY: &[u8] =
        b"\x02\x01\x07\x64\x84\x00\x00\x00\x14\x04\x04cn=a\x30\x0c\x30\x0a\x04\x03UID\x31\x03\x04\x01a";

    #[test]
    fn attribute_names_ignore_case() {
        let Some((7, Response::Entry(entry))) = decode(ENTRY) else { panic!("{:?}", decode(ENTRY)) };
        assert_eq!((entry.dn.as_str(), entry.text("uid")), ("cn=a", Some("a")));
    }

    #[test]
    fn damaged_messages_are_rejected_or_differ() {
        for position in 0..ENTRY.len() {
            assert_eq!(decode(&ENTRY[..position]), None);
            for byte in (0..=u8::MAX).filter(|byte| *byte != ENTRY[position]) {
                let mut damaged = ENTRY.to_vec();
                damaged[position] = byte;
                assert_ne!(decode(&damaged), decode(ENTRY));
            }
        }
    }
}
