//! Builds a UEFI variable store with our certificate in place of the vendors', so that Secure Boot is enabled
//! and trusts only that certificate.
//!
//! The format is EDK2's: a volume header, a store header, then consecutive variables, each aligned to four
//! bytes.

use std::path::Path;

/// Attributes of EFI_VARIABLE_AUTHENTICATION_2 variables, and of plain non-volatile variables.
const AUTHENTICATED: u32 = 0x27;
const NON_VOLATILE: u32 = 0x03;
const STORE_HEADER_SIZE: usize = 28;

/// GUIDs in their in-memory byte order.
const GLOBAL: &str = "61dfe48bca93d211aa0d00e098032b8c";
const SECURITY: &str = "cbb219d73a3d9645a3bcdad00e67656f";
const SECURE_BOOT_ENABLE: &str = "c70ba3f008af564599c4001009c93a44";
const CUSTOM_MODE: &str = "0cec76c028709943a07271ee5c448b9f";
const X509: &str = "a159c0a5e494a74a87b5ab155c2bf072";
const OWNER: &str = "e1b15000000040008000000000000003";

/// Writes the variable store to `to`. `blank` is an empty store, and `certificate` is DER-encoded.
pub(crate) fn write_variable_store(blank: &Path, certificate: &[u8], to: &Path) {
    let mut store = std::fs::read(blank).unwrap();
    let volume_header = usize::from(u16::from_le_bytes([store[0x30], store[0x31]]));
    let mut offset = (volume_header + STORE_HEADER_SIZE).next_multiple_of(4);
    assert_eq!(store[offset..offset + 4], [0xff; 4], "{} already contains variables", blank.display());
    let list = signature_list(certificate);
    for (name, guid, attributes, data) in [
        ("CustomMode", CUSTOM_MODE, NON_VOLATILE, &[0][..]),
        ("db", SECURITY, AUTHENTICATED, &list),
        ("KEK", GLOBAL, AUTHENTICATED, &list),
        ("PK", GLOBAL, AUTHENTICATED, &list),
        ("SecureBootEnable", SECURE_BOOT_ENABLE, NON_VOLATILE, &[1]),
    ] {
        let variable = encode_variable(name, guid, attributes, data);
        store[offset..offset + variable.len()].copy_from_slice(&variable);
        offset = (offset + variable.len()).next_multiple_of(4);
    }
    std::fs::write(to, store).unwrap();
}

fn encode_variable(name: &str, guid: &str, attributes: u32, data: &[u8]) -> Vec<u8> {
    let name: Vec<u8> = name.encode_utf16().chain([0]).flat_map(u16::to_le_bytes).collect();
    // Start marker, state "added" and a reserved byte. The counter, key index and (for authenticated
    // variables) signing time follow.
    let mut bytes = vec![0xaa, 0x55, 0x3f, 0];
    bytes.extend(attributes.to_le_bytes());
    bytes.extend([0; 8]);
    let mut time = [0; 16];
    if attributes == AUTHENTICATED {
        time[..4].copy_from_slice(&[0xea, 0x07, 1, 1]);
    }
    bytes.extend(time);
    bytes.extend([0; 4]);
    bytes.extend(u32::try_from(name.len()).unwrap().to_le_bytes());
    bytes.extend(u32::try_from(data.len()).unwrap().to_le_bytes());
    bytes.extend(decode_hex(guid));
    bytes.extend(name);
    bytes.extend(data);
    bytes
}

fn signature_list(certificate: &[u8]) -> Vec<u8> {
    let signature = u32::try_from(16 + certificate.len()).unwrap();
    let mut bytes = decode_hex(X509);
    bytes.extend((28 + signature).to_le_bytes());
    bytes.extend(0u32.to_le_bytes());
    bytes.extend(signature.to_le_bytes());
    bytes.extend(decode_hex(OWNER));
    bytes.extend(certificate);
    bytes
}

fn decode_hex(text: &str) -> Vec<u8> {
    (0..text.len())
        .step_by(2)
        .map(|offset| u8::from_str_radix(&text[offset..offset + 2], 16).unwrap())
        .collect()
}
