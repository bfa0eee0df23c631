//! Fuzzes the decoder of traps and informs, including SNMPv3 authentication and decryption.
#![allow(clippy::unwrap_used)]
#![no_main]

use async_snmp::v3::UsmSecurityParams;
use async_snmp::v3::auth::authenticate_message;
use async_snmp::{LocalizedKey, MasterKeys};
use elpis_monitor::trap::{TrapReceiverSettings, TrapUser};
use elpis_monitor::usm::{AuthProtocol, PrivProtocol};
use elpis_trap_server::{Decoder, Policy};
use libfuzzer_sys::fuzz_target;
use std::cell::RefCell;

const PASSWORD: &str = "fuzz-password";
const LOCAL_ENGINE: &[u8] = b"\x80\0\0\0\x04local";
const SENDER_ENGINE: &[u8] = b"\x80\0\0\0\x04other";
/// The start of the local engine's time, which the seeds use.
const NOW_MS: i64 = 1_577_836_800_000;

// Deriving keys takes too long to repeat for each input.
thread_local! {
    static DECODER: RefCell<Decoder> = RefCell::new(decoder());
    static KEYS: [LocalizedKey; 2] = [LOCAL_ENGINE, SENDER_ENGINE].map(key);
}

fn key(engine: &[u8]) -> LocalizedKey {
    MasterKeys::new(async_snmp::AuthProtocol::Sha1, PASSWORD.as_bytes()).unwrap().localize(engine).unwrap().0
}

fn decoder() -> Decoder {
    let user =
        |name: &str, auth_protocol: Option<AuthProtocol>, priv_protocol: Option<PrivProtocol>| TrapUser {
            id: 0,
            name: name.to_owned(),
            auth_protocol,
            auth_password: auth_protocol.map_or("", |_| PASSWORD).to_owned(),
            priv_protocol,
            priv_password: priv_protocol.map_or("", |_| PASSWORD).to_owned(),
        };
    let sha = Some(AuthProtocol::Sha1);
    let users = vec![
        user("none", None, None),
        user("sha", sha, None),
        user("aes", sha, Some(PrivProtocol::Aes128)),
        user("des", sha, Some(PrivProtocol::Des)),
    ];
    let settings =
        TrapReceiverSettings { communities: vec!["public".to_owned()], users, ..Default::default() };
    let mut decoder = Decoder::new().unwrap();
    decoder.configure(Policy::new(settings, LOCAL_ENGINE.to_vec()));
    decoder
}

/// Corrects a message's digest, without which no mutation would get past authentication.
fn sign(bytes: &[u8], key: &LocalizedKey) -> Option<Vec<u8>> {
    let (offset, length) = UsmSecurityParams::find_auth_params_offset(bytes)?;
    let mut signed = bytes.to_vec();
    signed.get_mut(offset..offset + length)?.fill(0);
    authenticate_message(key, &mut signed, offset, length).ok()?;
    Some(signed)
}

fuzz_target!(|bytes: &[u8]| {
    let signed = KEYS.with(|keys| keys.each_ref().map(|key| sign(bytes, key)));
    for datagram in signed.into_iter().flatten().chain([bytes.to_vec()]) {
        let result = DECODER
            .with_borrow_mut(|decoder| decoder.decode(&datagram.into(), [192, 0, 2, 1].into(), NOW_MS));
        if let Ok(notification) = result {
            assert_eq!(notification.response.is_some(), notification.trap.is_inform);
            let _ = notification.trap.line();
        }
    }
});
