//! Fuzzes the agent report parser: any input must either be rejected or parse to a report within the limits.
#![no_main]

use elpis_agentxml::{Limits, decode, parse};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    let limits = Limits::default();
    let _ = elpis_agentxml::read(bytes, &limits);
    let Ok(text) = decode(bytes, &limits) else { return };
    let Ok(report) = parse(&text, &limits) else { return };
    assert!(report.modules.len() <= limits.modules);
    assert!(report.modules.iter().all(|module| !module.name.trim().is_empty()));
});
