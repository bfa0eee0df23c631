//! Fuzzes the MIB parser and linker: no file may change what a built-in name means.
#![no_main]

use elpis_mib::MibIndex;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    if elpis_mib::module_names(bytes).is_err() {
        return;
    }
    let index = MibIndex::build(&[("file".to_owned(), bytes.to_vec())]);
    assert_eq!(index.resolve("sysUpTime.0").as_deref(), Ok("1.3.6.1.2.1.1.3.0"));
    for word in elpis_mib::decode_text(bytes).split_whitespace().take(100) {
        if let Ok(oid) = index.resolve(word) {
            let _ = (index.name_of(&oid), index.enum_label(&oid, 1));
        }
    }
});
