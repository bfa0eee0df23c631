//! The messages that a console reads from a poller.
#![allow(clippy::unwrap_used)]
#![no_main]

use elpis_source_api::poller::FromPoller;
use elpis_source_api::{decode, encode};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    let Ok(message) = decode::<FromPoller>(data) else { return };
    if let FromPoller::Results(_, readings) = &message {
        assert!(readings.iter().all(|reading| reading.shard() < 4096 || reading.check_result().is_some()));
    }
    // The gateway encodes the readings again, and a data server that could not decode them would never acknowledge them.
    let forwarded = encode(&message).unwrap();
    assert_eq!(encode(&decode::<FromPoller>(&forwarded).unwrap()).unwrap(), forwarded);
});
