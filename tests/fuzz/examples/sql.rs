//! Fuzzes what the SQL port reads: a client's handshake response, and its statements.
#![no_main]

use elpis_store::sql::{classify, mask_strings, split_statements};
use libfuzzer_sys::fuzz_target;

// Including the file saves an instrumented build of the whole console.
#[expect(dead_code, reason = "only the parsers are called")]
#[path = "../../../src/console/admin/src/sql/protocol.rs"]
mod protocol;

fuzz_target!(|bytes: &[u8]| {
    assert!(protocol::parse_login(bytes).is_none() || !protocol::is_ssl_request(bytes));
    let text = String::from_utf8_lossy(bytes);
    let _ = mask_strings(&text);
    if classify(&text).is_ok() {
        let (statements, rest) = split_statements(&text);
        assert!(statements.len() + usize::from(!rest.is_empty()) <= 1);
    }
});
