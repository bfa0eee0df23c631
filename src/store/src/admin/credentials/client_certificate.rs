//! Recognizes and normalizes the TLS client certificates that credentials may hold. Performs no I/O.

use super::private_key::{MAX_KEY_BYTES, is_private_key, parse_private_key};

const BEGIN: &str = "-----BEGIN ";
const CERTIFICATE: &str = "-----BEGIN CERTIFICATE-----";

/// Returns whether a secret has a certificate and a private key in PEM format.
pub fn is_client_certificate(secret: &str) -> bool {
    secret.contains(CERTIFICATE) && secret.contains("PRIVATE KEY-----")
}

/// Returns the key and the certificates without the text around them. The key comes first, so that every version
/// treats the secret as a private key, and never sends it as a password.
pub(super) fn parse_client_certificate(input: &str) -> Result<String, String> {
    if input.len() > MAX_KEY_BYTES {
        return Err(format!(
            "the key and certificates have {} bytes; the maximum is {MAX_KEY_BYTES}",
            input.len()
        ));
    }
    let (mut keys, mut certificates) = (Vec::new(), String::new());
    for (start, _) in input.match_indices(BEGIN) {
        let block: String = input[start..].split_inclusive("-----").take(4).collect();
        if block.starts_with(CERTIFICATE) {
            // A certificate has the same framing as a key.
            certificates += &parse_private_key(&block)
                .map_err(|_| "a certificate is incomplete; enter the whole file")?;
        } else if block.contains("ENCRYPTED PRIVATE") || block.contains(",ENCRYPTED") {
            return Err(
                "the private key has a passphrase; remove it with `openssl pkey -in KEY -out NEW_KEY`"
                    .to_owned(),
            );
        } else if is_private_key(&block) {
            keys.push(parse_private_key(&block)?);
        }
    }
    match &keys[..] {
        [key] => Ok(format!("{key}{certificates}")),
        _ => Err(format!("a client certificate needs one private key, but there are {}", keys.len())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn puts_the_key_first_and_rejects_unusable_files() {
        let block = |label: &str| format!("-----BEGIN {label}-----\nabc=\n-----END {label}-----\n");
        let [certificate, key, curve] = ["CERTIFICATE", "EC PRIVATE KEY", "EC PARAMETERS"].map(block);
        let exported = format!("Bag Attributes\n  localKeyID: 01\n{certificate}{curve}{key}{certificate}");
        for separator in ["\n", "\r\n", " "] {
            let parsed = parse_client_certificate(&exported.replace('\n', separator)).unwrap();
            assert_eq!(parsed, format!("{key}{certificate}{certificate}"));
        }
        for (rest, reason) in [
            (block("ENCRYPTED PRIVATE KEY"), "passphrase"),
            (key.repeat(2), "there are 2"),
            (format!("{key}{CERTIFICATE}\nab"), "a certificate is incomplete"),
            (key.repeat(300), "maximum"),
        ] {
            assert!(parse_client_certificate(&format!("{certificate}{rest}")).unwrap_err().contains(reason));
        }
    }
}
