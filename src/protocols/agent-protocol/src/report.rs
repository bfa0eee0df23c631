//! Report signatures. The signature is an XML comment after the root element, so it passes through any relay, and
//! servers that do not know it read the report as usual.

use crate::{ProtocolError, PublicKey, SigningKey};

const CONTEXT: &str = "elpis report v1";
const START: &str = "\n<!-- elpis-signature v1 ";
const END: &str = " -->\n";
/// Length of the comment with its line breaks, a Base64 key and a Base64 signature.
pub const SIGNATURE_BYTES: usize = START.len() + 44 + 1 + 88 + END.len();

/// Returns the report with its signature appended.
pub fn sign(report: &[u8], key: &SigningKey) -> Vec<u8> {
    [report, format!("{START}{} {}{END}", key.public_key(), key.sign(CONTEXT, report)).as_bytes()].concat()
}

/// Splits a file into the report and the result of verifying its signature, which is `None` for an unsigned report.
/// The caller must still check that the key belongs to the agent that the report names.
pub fn verify(file: &[u8]) -> (&[u8], Option<Result<PublicKey, ProtocolError>>) {
    let (report, trailer) = file.split_at(file.len().saturating_sub(SIGNATURE_BYTES));
    let fields = trailer.strip_prefix(START.as_bytes()).and_then(|rest| rest.strip_suffix(END.as_bytes()));
    let Some(fields) = fields else { return (file, None) };
    (report, Some(verify_fields(report, &String::from_utf8_lossy(fields))))
}

fn verify_fields(report: &[u8], fields: &str) -> Result<PublicKey, ProtocolError> {
    let (key, signature) = fields.split_once(' ').ok_or(ProtocolError::Malformed("signature"))?;
    let key = PublicKey::try_from(key.to_owned())?;
    key.verify(CONTEXT, report, signature).map(|()| key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_changed_byte_verifies() {
        let (key, report) = (SigningKey::generate().unwrap(), &b"<agent_data agent_name='a'/>"[..]);
        let signed = sign(report, &key);
        assert_eq!(verify(&signed), (report, Some(Ok(key.public_key()))));
        assert_eq!(sign(report, &SigningKey::from_pkcs8(&key.to_pkcs8().unwrap()).unwrap()), signed);
        assert_eq!(verify(report), (report, None));
        for index in 0..signed.len() {
            let mut changed = signed.clone();
            changed[index] ^= 1;
            assert!(!matches!(verify(&changed).1, Some(Ok(_))), "byte {index}");
        }
    }
}
