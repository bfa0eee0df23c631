//! The disk that the user selected for installation, and its options. Performs no I/O.

use crate::encryption::Unlock;

/// The disk to install on, and how to prepare it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Choice {
    pub disk: String,
    /// Whether existing data on the disk may be erased.
    pub erase: bool,
    /// Unlock method if the state is to be encrypted, otherwise `None`.
    pub encrypt: Option<Unlock>,
}

impl Choice {
    /// Returns the tokens that [`parse_install_target`] parses.
    #[must_use]
    pub fn words(&self) -> Vec<&str> {
        let encrypt = self.encrypt.map(|by| match by {
            Unlock::Tpm => "encrypt",
            Unlock::Passphrase => "passphrase",
        });
        let erase = self.erase.then_some("erase");
        std::iter::once(self.disk.as_str()).chain(erase).chain(encrypt).collect()
    }
}

/// Parses `DISK`, optionally followed by `erase` and by either `encrypt` or `passphrase`, in any order.
///
/// # Errors
/// If the disk is missing, or an option is unknown or repeated. The message describes the syntax.
pub fn choice_of(line: &str) -> Result<Choice, String> {
    let mut words = line.split_whitespace();
    let wrong = || {
        "expected a disk name, followed by `erase` if the disk is not empty, and `encrypt` or \
         `passphrase` to encrypt it"
            .to_owned()
    };
    let disk = words.next().ok_or_else(wrong)?.to_owned();
    let mut choice = Choice { disk, erase: false, encrypt: None };
    for word in words {
        match (word, choice.encrypt) {
            ("erase", _) if !choice.erase => choice.erase = true,
            ("encrypt", None) => choice.encrypt = Some(Unlock::Tpm),
            ("passphrase", None) => choice.encrypt = Some(Unlock::Passphrase),
            _ => return Err(wrong()),
        }
    }
    Ok(choice)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_a_disk_and_what_is_done_to_it() {
        let choice = |erase, encrypt| Ok(Choice { disk: "vda".to_owned(), erase, encrypt });
        for (line, read) in [
            ("vda", choice(false, None)),
            (" vda  erase", choice(true, None)),
            ("vda encrypt", choice(false, Some(Unlock::Tpm))),
            ("vda passphrase erase", choice(true, Some(Unlock::Passphrase))),
        ] {
            assert_eq!(choice_of(line), read, "{line}");
            let words = read.map(|read| read.words().join(" "));
            assert_eq!(words.and_then(|words| choice_of(&words)), choice_of(line), "{line}");
        }
        for line in ["", "vda now", "vda erase erase", "vda encrypt passphrase", "vda encrypt=tpm"] {
            assert!(choice_of(line).unwrap_err().contains("expected a disk name"), "{line}");
        }
    }
}
