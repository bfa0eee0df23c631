//! Time-based one-time passwords (RFC 6238), with the parameters that every authenticator app supports: SHA-1, six
//! digits and steps of 30 seconds.

use qrcodegen::{QrCode, QrCodeEcc};
use std::fmt::Write;
use totp_rs::{Builder, Secret};

const SECRET_BYTES: usize = 20;
/// The width of the blank margin that a scanner needs, in modules.
const QUIET_ZONE: i32 = 4;

/// The secret that the server shares with an authenticator app.
#[derive(Clone)]
pub struct TotpSecret(Secret);

impl std::fmt::Debug for TotpSecret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("TotpSecret(..)")
    }
}

/// A QR code as an SVG path.
#[derive(Clone, PartialEq, Eq)]
pub struct QrImage {
    /// The width and height of the view box, including the margin.
    pub size: i32,
    /// The `d` attribute of the path that draws the dark modules.
    pub path: String,
}

impl std::fmt::Debug for QrImage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("QrImage(..)")
    }
}

impl TotpSecret {
    /// Generates a secret. Returns `None` if the system's random number generator fails.
    pub fn generate() -> Option<TotpSecret> {
        let mut bytes = [0_u8; SECRET_BYTES];
        aws_lc_rs::rand::fill(&mut bytes).ok()?;
        Some(TotpSecret(Secret::from(bytes.as_slice())))
    }

    /// Parses the result of [`TotpSecret::to_base32`].
    pub fn from_base32(text: &str) -> Option<TotpSecret> {
        Secret::try_from_base32(text).ok().filter(|secret| secret.len() == SECRET_BYTES).map(TotpSecret)
    }

    /// Returns the secret as a user types it into an app.
    pub fn to_base32(&self) -> String {
        self.0.to_base32()
    }

    /// Returns the time step of `code` if it is that of `now`, in Unix seconds, or of the step before or after.
    pub fn verify(&self, code: &str, now: i64) -> Option<i64> {
        let totp = Builder::new().with_secret(self.0.clone()).with_skew(1).build().ok()?;
        let step = totp.check(&code.replace(' ', ""), u64::try_from(now).ok()?)?;
        i64::try_from(step).ok()
    }

    /// Returns the `otpauth:` URL that sets up an app, which shows `issuer` and `account` as the entry's name.
    pub fn url(&self, issuer: &str, account: &str) -> Option<String> {
        // A colon separates the two in the URL.
        let [issuer, account] = [issuer, account].map(|name| name.replace(':', " "));
        let builder = Builder::new().with_secret(self.0.clone()).with_issuer(Some(issuer));
        builder.with_account_name(account).build().ok()?.to_url().ok()
    }
}

impl QrImage {
    /// Encodes a text. Returns `None` if it is too long.
    pub fn encode(text: &str) -> Option<QrImage> {
        let code = QrCode::encode_text(text, QrCodeEcc::Medium).ok()?;
        let mut path = String::new();
        for y in 0..code.size() {
            for x in (0..code.size()).filter(|x| code.get_module(*x, y)) {
                write!(path, "M{} {}h1v1h-1z", x + QUIET_ZONE, y + QUIET_ZONE).ok()?;
            }
        }
        Some(QrImage { size: code.size() + 2 * QUIET_ZONE, path })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The key of the test vectors: `12345678901234567890`.
    const RFC_SECRET: &str = "GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ";

    #[test]
    fn accepts_the_rfc_6238_vectors_within_one_step() {
        let secret = TotpSecret::from_base32(RFC_SECRET).unwrap();
        for (time, code) in [
            (59, "287082"),
            (1_111_111_109, "081804"),
            (1_111_111_111, "050471"),
            (1_234_567_890, "005924"),
            (2_000_000_000, "279 037"),
            (20_000_000_000, "353130"),
        ] {
            for now in [time - 30, time, time + 30] {
                assert_eq!(secret.verify(code, now), Some(time / 30), "{code} at {now}");
            }
            assert_eq!([secret.verify(code, time - 60), secret.verify(code, time + 60)], [None, None]);
        }
        for invalid in ["", "28708", "2870820", "+87082", "２８７０８２"] {
            assert_eq!(secret.verify(invalid, 59), None);
        }
    }

    #[test]
    fn secrets_are_random_and_have_full_length() {
        let [a, b] = [(); 2].map(|()| TotpSecret::generate().unwrap().to_base32());
        assert!(a != b && TotpSecret::from_base32(&a).is_some());
        assert!(["", "GEZDGNBV", "!"].iter().all(|text| TotpSecret::from_base32(text).is_none()));
    }

    #[test]
    fn url_escapes_names() {
        let url = TotpSecret::from_base32(RFC_SECRET).unwrap().url("Elpis a:b", "kim@site").unwrap();
        assert!(
            url.starts_with("otpauth://totp/Elpis%20a%20b:kim%40site?") && url.contains(RFC_SECRET),
            "{url}"
        );
    }
}
