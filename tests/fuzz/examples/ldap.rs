//! Fuzzes the decoder of LDAP responses, and the parser of distinguished names.
#![no_main]

use elpis_identity::ldap::{Response, decode, normalize_dn};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    if let Some((_, Response::Done(_, outcome))) = decode(bytes) {
        assert!(!outcome.explain().is_empty());
    }
    if let Some(normal) = normalize_dn(&String::from_utf8_lossy(bytes)) {
        assert_eq!(normalize_dn(&normal).as_ref(), Some(&normal));
    }
});
