//! Authentication of an agent's HTTPS requests. The signature has no timestamp, so a wrong clock cannot lock an agent
//! out; the pinned TLS connection prevents replays.

use crate::{ProtocolError, PublicKey, SigningKey};

const CONTEXT: &str = "elpis request v1";
const SCHEME: &str = "Elpis-Agent ";

fn content(method: &str, path: &str, body: &[u8]) -> Vec<u8> {
    [method.as_bytes(), b" ", path.as_bytes(), b"\n", body].concat()
}

/// Returns the value of a request's `Authorization` header.
pub fn authorization(key: &SigningKey, method: &str, path: &str, body: &[u8]) -> String {
    format!("{SCHEME}{}.{}", key.public_key(), key.sign(CONTEXT, &content(method, path, body)))
}

/// Verifies a request's `Authorization` header, and returns the key that signed it.
pub fn verify(header: &str, method: &str, path: &str, body: &[u8]) -> Result<PublicKey, ProtocolError> {
    let (key, signature) = header
        .strip_prefix(SCHEME)
        .and_then(|fields| fields.split_once('.'))
        .ok_or(ProtocolError::Malformed("Authorization header"))?;
    let key = PublicKey::try_from(key.to_owned())?;
    key.verify(CONTEXT, &content(method, path, body), signature).map(|()| key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signature_covers_method_path_and_body() {
        let key = SigningKey::generate().unwrap();
        let header = authorization(&key, "POST", "/a", b"x");
        assert_eq!(verify(&header, "POST", "/a", b"x"), Ok(key.public_key()));
        for (method, path, body) in [("PUT", "/a", b"x"), ("POST", "/b", b"x"), ("POST", "/a", b"y")] {
            assert_eq!(verify(&header, method, path, body), Err(ProtocolError::BadSignature));
        }
        assert!(verify("Bearer x", "POST", "/a", b"x").is_err());
    }
}
