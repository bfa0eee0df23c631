//! A minimal SNMP agent that responds to a GET request with the number 42 for each object.

const SEQUENCE: u8 = 0x30;
const GET: u8 = 0xa0;
const RESPONSE: u8 = 0xa2;
const RESPONSE_VALUE: [u8; 3] = [0x02, 0x01, 42];

/// Returns the response to a message, or `None` if it is not a GET request.
pub(crate) fn respond(request: &[u8]) -> Option<Vec<u8>> {
    // Message: version, community, PDU. PDU: request id, error status, error index, variable bindings.
    // Binding: object, value.
    let (message, _) = element(request, SEQUENCE)?;
    let (version, rest) = split(message)?;
    let (community, rest) = split(rest)?;
    let (pdu, _) = element(rest, GET)?;
    let (id, rest) = split(pdu)?;
    let (status, rest) = split(rest)?;
    let (index, rest) = split(rest)?;
    let (mut bindings, _) = element(rest, SEQUENCE)?;
    let mut response_bindings = Vec::new();
    while !bindings.is_empty() {
        let (binding, others) = element(bindings, SEQUENCE)?;
        let (object, _) = split(binding)?;
        response_bindings.extend(encode(SEQUENCE, &[object, &RESPONSE_VALUE]));
        bindings = others;
    }
    let pdu = encode(RESPONSE, &[id, status, index, &encode(SEQUENCE, &[&response_bindings])]);
    Some(encode(SEQUENCE, &[version, community, &pdu]))
}

/// Returns the content of the first element, which must have this tag, and the remaining bytes.
fn element(bytes: &[u8], tag: u8) -> Option<(&[u8], &[u8])> {
    let (first, rest) = split(bytes)?;
    let header = first.len() - length(first)?.1;
    (first[0] == tag).then_some((&first[header..], rest))
}

/// Returns the first element, including its tag and length, and the remaining bytes.
fn split(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (header, content) = length(bytes)?;
    bytes.split_at_checked(header + content)
}

/// Returns the size of the header (tag and length) and the size of the content, in bytes.
fn length(bytes: &[u8]) -> Option<(usize, usize)> {
    let first = usize::from(*bytes.get(1)?);
    if first < 128 {
        return Some((2, first));
    }
    let header = 2 + (first - 128);
    let number = bytes.get(2..header).filter(|number| number.len() <= 2)?;
    Some((header, number.iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte))))
}

fn encode(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    // BER allows any length to be encoded in two bytes.
    let [high, low] = u16::try_from(content.len()).unwrap_or(u16::MAX).to_be_bytes();
    let mut element = vec![tag, 0x82, high, low];
    element.extend(content);
    element
}
