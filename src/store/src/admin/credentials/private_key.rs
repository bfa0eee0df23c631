//! Recognizes and normalizes the SSH private keys that credentials may hold. Performs no I/O.

pub(super) const MAX_KEY_BYTES: usize = 16 * 1024;
const PUTTY_PREFIX: &str = "PuTTY-User-Key-File-";
const LINE_LENGTH: usize = 64;

/// Returns whether a secret begins like a private key in OpenSSH, PEM or PuTTY format.
pub fn is_private_key(secret: &str) -> bool {
    let text = secret.trim_start();
    let label = text.strip_prefix("-----BEGIN ").and_then(|rest| rest.split_once("-----"));
    text.starts_with(PUTTY_PREFIX) || label.is_some_and(|(label, _)| label.ends_with("PRIVATE KEY"))
}

/// Normalizes a private key's indentation and line breaks, and restores those that a single-line input has removed. The
/// gateway decodes the key, which may need a passphrase.
pub(super) fn parse_private_key(input: &str) -> Result<String, String> {
    if input.len() > MAX_KEY_BYTES {
        return Err(format!("the private key has {} bytes; the maximum is {MAX_KEY_BYTES}", input.len()));
    }
    let text = input.trim().lines().map(str::trim).collect::<Vec<_>>().join("\n");
    let incomplete =
        || Err("the private key is incomplete; enter the whole file, with its line breaks".to_owned());
    if text.contains(|c: char| c.is_control() && c != '\n') {
        return Err("the private key contains control characters; enter the file's text".to_owned());
    }
    if text.starts_with(PUTTY_PREFIX) {
        return if text.contains("\nPrivate-MAC:") { Ok(text + "\n") } else { incomplete() };
    }
    match text.split("-----").collect::<Vec<_>>()[..] {
        ["", begin, body, end, ""] if begin.strip_prefix("BEGIN ") == end.strip_prefix("END ") => {
            if body.trim().is_empty() || body.contains(':') && !body.contains('\n') {
                return incomplete();
            }
            // The headers of an encrypted PEM file depend on their line breaks.
            if body.contains(':') {
                return Ok(format!("{text}\n"));
            }
            let body: Vec<char> = body.chars().filter(|c| !c.is_whitespace()).collect();
            // OpenSSH writes 70 characters per line, and strict parsers expect that.
            let width = if begin.contains("OPENSSH") { 70 } else { LINE_LENGTH };
            let lines: Vec<String> = body.chunks(width).map(|line| line.iter().collect()).collect();
            Ok(format!("-----{begin}-----\n{}\n-----{end}-----\n", lines.join("\n")))
        }
        _ => incomplete(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn normalizes_line_breaks_and_rejects_partial_keys() {
        let body = "a".repeat(70);
        let key =
            format!("-----BEGIN OPENSSH PRIVATE KEY-----\n{body}\nabc=\n-----END OPENSSH PRIVATE KEY-----\n");
        for separator in ["\n", "\r\n", "\n  ", " ", ""] {
            let input = key.replace('\n', separator);
            assert!(is_private_key(&input));
            assert_eq!(parse_private_key(&input).unwrap(), key, "{separator:?}");
        }
        let encrypted = "-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\n\nabc=\n-----END RSA PRIVATE KEY-----\n";
        let putty = "PuTTY-User-Key-File-3: ssh-ed25519\nEncryption: none\nPrivate-MAC: 00\n";
        for other in [encrypted, putty] {
            assert_eq!(parse_private_key(other).unwrap(), other);
            assert!(parse_private_key(&other.replace('\n', " ")).is_err());
        }
        assert!(parse_private_key(&key[..100]).is_err());
        assert!(parse_private_key(&key.replace(&body, &body.repeat(300))).unwrap_err().contains("maximum"));
        assert!(!is_private_key("hunter2") && !is_private_key("-----BEGIN CERTIFICATE-----"));
    }
}
