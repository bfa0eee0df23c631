//! Clusters, packages and clients shared by the tests.

use std::path::PathBuf;

pub(crate) mod debian;
pub(crate) mod dev;
#[path = "../../../src/console/server/tests/console/support/driver.rs"]
pub(crate) mod driver;
#[path = "../../../src/services/db-supervisor/src/backup/minio.rs"]
pub(crate) mod minio;
pub(crate) mod mysql;
pub(crate) mod network;
pub(crate) mod recorder;
pub(crate) mod snmptrap;
#[path = "../../../src/services/db-supervisor/src/backup/sshd.rs"]
pub(crate) mod sshd;
pub(crate) mod terminal;
#[path = "../../../src/console/server/tests/console/support/trust.rs"]
pub(crate) mod trust;
pub(crate) mod web;
pub(crate) mod writers;

/// Returns the repository root. Tests run in their crate's directory. A compiled-in path would point to the
/// checkout that built the test, which may be a different one.
pub(crate) fn root() -> PathBuf {
    std::fs::canonicalize("..").unwrap()
}

/// Returns the packages that `cargo metadata` lists with these options.
pub(crate) fn cargo_packages(options: &[&str]) -> Vec<serde_json::Value> {
    let output = std::process::Command::new(env!("CARGO"))
        .args(["metadata", "--format-version", "1", "--locked"])
        .args(options)
        .current_dir(root())
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let metadata: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    metadata["packages"].as_array().unwrap().clone()
}

/// Decodes Base64, ignoring padding and whitespace.
pub(crate) fn decode_base64(text: &str) -> Vec<u8> {
    const DIGITS: &str = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let digits: Vec<usize> = text.chars().filter_map(|c| DIGITS.find(c)).collect();
    let decode_group = |four: &[usize]| {
        let n = four.iter().enumerate().fold(0, |n, (i, d)| n | d << (18 - 6 * i));
        [n >> 16, n >> 8, n].map(|n| u8::try_from(n & 0xff).unwrap())[..four.len() - 1].to_vec()
    };
    digits.chunks(4).flat_map(decode_group).collect()
}
