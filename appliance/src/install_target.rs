//! The disk that the user selected for installation, and its options. Performs no I/O.

use crate::encryption::UnlockMethod;

/// The disk to install on, and how to prepare it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InstallTarget {
    pub disk: String,
    /// Whether existing data on the disk may be erased.
    pub erase: bool,
    /// Unlock method if the state is to be encrypted, otherwise `None`.
    pub encrypt: Option<UnlockMethod>,
}

impl InstallTarget {
    /// Returns the tokens that [`parse_install_target`] parses.
    #[must_use]
    pub fn tokens(&self) -> Vec<&str> {
        let encrypt = self.encrypt.map(|unlock| match unlock {
            UnlockMethod::Tpm => "encrypt",
            UnlockMethod::Passphrase => "passphrase",
        });
        let erase = self.erase.then_some("erase");
        std::iter::once(self.disk.as_str()).chain(erase).chain(encrypt).collect()
    }
}

/// Parses `DISK`, optionally followed by `erase` and by either `encrypt` or `passphrase`, in any order.
///
/// # Errors
/// If the disk is missing, or an option is unknown or repeated. The message describes the syntax.
pub fn parse_install_target(line: &str) -> Result<InstallTarget, String> {
    let mut tokens = line.split_whitespace();
    let syntax_error = || {
        "expected a disk name, followed by `erase` if the disk is not empty, and `encrypt` or \
         `passphrase` to encrypt it"
            .to_owned()
    };
    let disk = tokens.next().ok_or_else(syntax_error)?.to_owned();
    let mut target = InstallTarget { disk, erase: false, encrypt: None };
    for token in tokens {
        match (token, target.encrypt) {
            ("erase", _) if !target.erase => target.erase = true,
            ("encrypt", None) => target.encrypt = Some(UnlockMethod::Tpm),
            ("passphrase", None) => target.encrypt = Some(UnlockMethod::Passphrase),
            _ => return Err(syntax_error()),
        }
    }
    Ok(target)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_disk_and_options() {
        let target = |erase, encrypt| Ok(InstallTarget { disk: "vda".to_owned(), erase, encrypt });
        for (line, expected) in [
            ("vda", target(false, None)),
            (" vda  erase", target(true, None)),
            ("vda encrypt", target(false, Some(UnlockMethod::Tpm))),
            ("vda passphrase erase", target(true, Some(UnlockMethod::Passphrase))),
        ] {
            assert_eq!(parse_install_target(line), expected, "{line}");
            let formatted = expected.map(|expected| expected.tokens().join(" "));
            assert_eq!(
                formatted.and_then(|formatted| parse_install_target(&formatted)),
                parse_install_target(line),
                "{line}"
            );
        }
        for line in ["", "vda now", "vda erase erase", "vda encrypt passphrase", "vda encrypt=tpm"] {
            assert!(parse_install_target(line).unwrap_err().contains("expected a disk name"), "{line}");
        }
    }
}
