//! Updates of agents and pollers: the signed list of a release's packages, and what hosts and the cluster exchange about it.

use crate::keys::decode_array;
use crate::{ProtocolError, PublicKey};
use aws_lc_rs::signature::{ED25519, UnparsedPublicKey};
use serde::{Deserialize, Serialize};

/// `GET` a file of the [`Manifest`] from this prefix followed by its name.
pub const PACKAGES_PREFIX: &str = "/agent/packages/";
/// The name of the [`Manifest`] among the packages.
pub const MANIFEST_FILE: &str = "elpis-packages.manifest";
/// Maximum length of [`UpdateStatus::failure`], in characters.
pub const MAX_FAILURE_CHARS: usize = 300;

/// The same key signs the manifests of images, which have another first line.
const FIRST_LINE: &str = "elpis-packages 1\n";
const MAX_MANIFEST_BYTES: usize = 16 << 10;
const MAX_VERSION_BYTES: usize = 40;

/// A request to a host to update itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateOffer {
    /// Identifies the operator's request. A host does not repeat one that has failed.
    pub request: i64,
    /// The text of the [`Manifest`].
    pub manifest: String,
}

/// What a host that accepts updates says about them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct UpdateStatus {
    /// The last [request](UpdateOffer::request) that it has received; 0 = none.
    pub request: i64,
    /// Why it has refused that update, or rolled it back.
    pub failure: Option<String>,
}

/// A package or a program in a [`Manifest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedFile {
    /// Its name.
    pub name: String,
    /// Its size in bytes.
    pub size: u64,
    /// Its SHA-256 digest in lowercase hex.
    pub sha256: String,
}

/// The files of a release, as `iso/packages/sign` lists them. After the first line come `version VERSION`, a line
/// `file SHA256 SIZE NAME` for each file, and `signature BASE64`, the Ed25519 signature of all earlier lines.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    /// The release's version. It is safe as a file name.
    pub version: String,
    /// Its files.
    pub files: Vec<ListedFile>,
}

const MALFORMED: ProtocolError = ProtocolError::Malformed("list of packages");

/// Returns the signed part of a manifest, and its signature.
fn split(text: &str) -> Option<(&str, &str)> {
    let start = text.rfind("\nsignature ").filter(|_| text.len() <= MAX_MANIFEST_BYTES)?;
    let (signed, last_line) = text.split_at(start + 1);
    Some((signed, last_line.strip_prefix("signature ")?.trim_end()))
}

fn is_version(text: &str) -> bool {
    text.len() <= MAX_VERSION_BYTES
        && text.starts_with(|first: char| first.is_ascii_digit())
        && text.chars().all(|one| one.is_ascii_alphanumeric() || ".+-~".contains(one))
}

impl Manifest {
    /// Parses a manifest without checking its signature.
    pub fn parse(text: &str) -> Result<Manifest, ProtocolError> {
        let mut lines =
            split(text).and_then(|(signed, _)| signed.strip_prefix(FIRST_LINE)).ok_or(MALFORMED)?.lines();
        let version =
            lines.next().and_then(|line| line.strip_prefix("version ")).filter(|one| is_version(one));
        let file = |line: &str| match Vec::from_iter(line.split(' '))[..] {
            [_, sha256, size, name] => Some(ListedFile {
                name: name.to_owned(),
                size: size.parse().ok()?,
                sha256: sha256.to_owned(),
            }),
            _ => None,
        };
        // Later releases may add other lines.
        let files = lines.filter(|line| line.starts_with("file ")).map(file).collect::<Option<_>>();
        Ok(Manifest { version: version.ok_or(MALFORMED)?.to_owned(), files: files.ok_or(MALFORMED)? })
    }

    /// Parses a manifest that `key` has signed.
    pub fn verify(text: &str, key: &PublicKey) -> Result<Manifest, ProtocolError> {
        let (signed, signature) = split(text).ok_or(MALFORMED)?;
        UnparsedPublicKey::new(&ED25519, key.0)
            .verify(signed.as_bytes(), &decode_array::<64>(signature, "signature")?)
            .map_err(|_| ProtocolError::BadSignature)?;
        Manifest::parse(text)
    }
}

/// Returns whether the version `new` is later than `old`. A suffix such as `-rc1` precedes the release itself.
pub fn is_newer(new: &str, old: &str) -> bool {
    fn rank(version: &str) -> (Vec<u64>, bool, &str) {
        let (numbers, suffix) = version.split_once(['-', '~']).unwrap_or((version, ""));
        let numbers = numbers.split(['.', '+']).map(|number| number.parse().unwrap_or(0));
        (numbers.collect(), suffix.is_empty(), suffix)
    }
    rank(new) > rank(old)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_ordered_by_their_numbers() {
        let versions = ["", "0.4.9", "0.5.0-dev", "0.5.0-rc1", "0.5.0", "0.5.0.1", "0.10.0", "1.0.0"];
        for (index, version) in versions.iter().enumerate() {
            for (other_index, other) in versions.iter().enumerate() {
                assert_eq!(is_newer(version, other), index > other_index, "{version} and {other}");
            }
        }
    }

    #[test]
    fn refuses_an_images_manifest_and_a_version_that_is_a_path() {
        let parse =
            |head: &str| Manifest::parse(&format!("{head}\nfile ab 7 agent\nlater line\nsignature x\n"));
        assert_eq!(parse("elpis-packages 1\nversion 0.6.0").unwrap().files[0].size, 7);
        for head in [
            "elpis-medium 1\nversion 0.6.0",
            "elpis-packages 1\nversion 1/../x",
            "elpis-packages 1\nversion ..",
        ] {
            assert_eq!(parse(head), Err(MALFORMED), "{head}");
        }
    }
}
