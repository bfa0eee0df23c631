//! Encodes and verifies SNMPv3 messages, and tracks the identity and clock of a device's engine (RFC 3414). Performs no
//! I/O.
//!
//! The library's own client is not used, because it discards the unauthenticated reports that say why a device rejects a
//! request, and cannot check the lease before each packet.

use super::security::UserKeys;
use async_snmp::message::{MsgFlags, MsgGlobalData, RawMsgData, RawV3Message, ScopedPdu, V3Message};
use async_snmp::v3::auth::{authenticate_message, verify_message};
use async_snmp::v3::{MAX_ENGINE_TIME, PrivKey, ReportStatus, UsmSecurityParams, classify_report};
use async_snmp::{DecodeConfig, LocalizedKey, Pdu, PduType, SecurityLevel, UDP_RECEIVE_LIMITS};
use bytes::Bytes;
use parking_lot::Mutex;
use std::error::Error;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::time::Instant;

/// `snmpUnavailableContexts.0` and `snmpUnknownContexts.0`.
const CONTEXT_REPORTS: [&str; 2] = ["1.3.6.1.6.3.12.1.4.0", "1.3.6.1.6.3.12.1.5.0"];

pub(super) type CodecError = Box<dyn Error + Send + Sync>;

/// The SNMP engine of a device, with the keys that are localized for it.
pub(super) struct Engine {
    id: Bytes,
    boots: u32,
    /// The engine's time in seconds at `learned_at`.
    time: u32,
    learned_at: Instant,
    auth_key: Option<LocalizedKey>,
    priv_key: Option<PrivKey>,
}

/// A message from the device that belongs to a request.
pub(super) enum Reply {
    Response(Pdu),
    /// An authentic message whose content cannot be decoded.
    Malformed,
    /// The reason why the device rejected the request, and its engine.
    Report(ReportStatus, Box<UsmSecurityParams>),
}

/// What is known about one device for one user.
#[derive(Default)]
pub(super) struct Session(Mutex<SessionState>);

#[derive(Default)]
struct SessionState {
    engine: Option<Arc<Engine>>,
    /// When the device last sent a report, unless it has answered a request since.
    unconfirmed_report_at: Option<Instant>,
}

impl Session {
    /// Returns the engine, or `None` if it has to be discovered.
    pub(super) fn engine(&self) -> Option<Arc<Engine>> {
        self.0.lock().engine.clone()
    }

    /// Adopts the identity and clock in a report, which change when the device is replaced or restarted.
    pub(super) fn learn(
        &self,
        keys: &UserKeys,
        report: &UsmSecurityParams,
        now: Instant,
    ) -> Result<(), CodecError> {
        let localized = keys.master.as_ref().map(|master| master.localize(report.engine_id())).transpose()?;
        let (auth_key, priv_key) = localized.map_or((None, None), |(auth, privacy)| (Some(auth), privacy));
        let (id, boots, time) = (report.engine_id().clone(), report.engine_boots(), report.engine_time());
        let engine = Engine { id, boots, time, learned_at: now, auth_key, priv_key };
        *self.0.lock() = SessionState { engine: Some(Arc::new(engine)), unconfirmed_report_at: Some(now) };
        Ok(())
    }

    /// Records that the device has answered a request.
    pub(super) fn confirm(&self) {
        self.0.lock().unconfirmed_report_at = None;
    }

    /// Makes the next request discover the engine again. Some devices ignore requests for another engine.
    pub(super) fn forget_engine(&self) {
        self.0.lock().engine = None;
    }

    /// Returns whether the device has responded to discovery since `start`, but to no request.
    pub(super) fn is_ignoring_requests(&self, start: Instant) -> bool {
        self.0.lock().unconfirmed_report_at.is_some_and(|at| at >= start)
    }
}

/// Encodes the request that makes a device report its engine.
pub(super) fn encode_discovery(id: i32) -> Result<Vec<u8>, CodecError> {
    Ok(V3Message::discovery_request(id, UDP_RECEIVE_LIMITS.advertised())?.encode()?.to_vec())
}

impl Engine {
    fn level(&self) -> SecurityLevel {
        match (&self.auth_key, &self.priv_key) {
            (None, _) => SecurityLevel::NoAuthNoPriv,
            (Some(_), None) => SecurityLevel::AuthNoPriv,
            (Some(_), Some(_)) => SecurityLevel::AuthPriv,
        }
    }

    /// Encodes a request. Its request ID also serves as the message ID.
    pub(super) fn encode(&self, keys: &UserKeys, pdu: Pdu, now: Instant) -> Result<Vec<u8>, CodecError> {
        let elapsed = u32::try_from(now.duration_since(self.learned_at).as_secs())?;
        let time = self.time.saturating_add(elapsed).min(MAX_ENGINE_TIME);
        let flags = MsgFlags::new(self.level(), true);
        let header = MsgGlobalData::new(pdu.request_id(), UDP_RECEIVE_LIMITS.advertised(), flags)?;
        let scoped = ScopedPdu::new(self.id.clone(), keys.user.context.clone(), pdu);
        let mut security = UsmSecurityParams::new(self.id.clone(), self.boots, time, keys.user.name.clone())?;
        if let Some(key) = &self.auth_key {
            security = security.with_auth_placeholder(key.mac_len())?;
        }
        let message = match &self.priv_key {
            None => V3Message::new(header, security.encode()?, scoped)?,
            Some(key) => {
                let plaintext = scoped.encode_to_bytes()?;
                let (ciphertext, salt) = match key.protocol().is_des_family() {
                    true => key.encrypt_des_family(&plaintext, &keys.des_salt)?,
                    false => key.encrypt_aes(&plaintext, self.boots, time, &keys.aes_salt)?,
                };
                let security = security.with_priv_params(salt)?.encode()?;
                V3Message::new_with_opaque_encrypted_scoped_pdu(header, security, ciphertext)?
            }
        };
        let mut data = message.encode()?.to_vec();
        if let Some(key) = &self.auth_key {
            let (offset, length) =
                UsmSecurityParams::find_auth_params_offset(&data).ok_or("the message has no digest field")?;
            authenticate_message(key, &mut data, offset, length)?;
        }
        Ok(data)
    }

    /// Returns whether a message comes from this engine and has the user's security level and a valid digest.
    fn is_sender_of(&self, data: &[u8], level: SecurityLevel, security: &UsmSecurityParams) -> bool {
        let is_signed_with = |key: &LocalizedKey| {
            UsmSecurityParams::find_auth_params_offset(data)
                .is_some_and(|(offset, length)| matches!(verify_message(key, data, offset, length), Ok(true)))
        };
        level == self.level()
            && *security.engine_id() == self.id
            && self.auth_key.as_ref().is_none_or(is_signed_with)
    }
}

/// Decodes the reply to the request `id`. Returns `None` for any other message, and for a response that is not authentic.
/// Reports need not be authentic, because a device that rejects the key cannot sign them.
pub(super) fn decode(engine: Option<&Engine>, id: i32, data: &Bytes) -> Option<Reply> {
    let message = RawV3Message::decode(data.clone(), DecodeConfig::default()).ok()?.value;
    let security =
        UsmSecurityParams::decode(message.security_params().clone(), DecodeConfig::default()).ok()?.value;
    let sender = engine.filter(|engine| engine.is_sender_of(data, message.security_level(), &security));
    let plaintext = match message.msg_data() {
        RawMsgData::Plaintext { data, .. } => data.clone(),
        RawMsgData::Encrypted(ciphertext) => {
            let key = sender?.priv_key.as_ref()?;
            key.decrypt(ciphertext, security.engine_boots(), security.engine_time(), security.priv_params())
                .ok()?
        }
    };
    let Ok(ScopedPdu { pdu, .. }) = elpis_snmp::decode_scoped_pdu(&plaintext) else {
        return (sender.is_some() && message.msg_id() == id).then_some(Reply::Malformed);
    };
    match pdu.pdu_type() {
        _ if message.msg_id() != id => None,
        PduType::Report => Some(Reply::Report(classify_report(&pdu).ok()?, Box::new(security))),
        PduType::Response if sender.is_some() && pdu.request_id() == id => Some(Reply::Response(pdu)),
        _ => None,
    }
}

/// Describes a report of the device at `peer`.
pub(super) fn describe_report(peer: SocketAddr, status: &ReportStatus) -> String {
    match status {
        ReportStatus::UnknownUserName { .. } => {
            format!("{peer} does not know the SNMPv3 user; check snmp_user")
        }
        ReportStatus::WrongDigest { .. } => {
            format!("{peer} rejected the SNMPv3 authentication; check auth_password and auth_protocol")
        }
        ReportStatus::DecryptionError { .. } => {
            format!("{peer} cannot decrypt the request; check priv_password and priv_protocol")
        }
        ReportStatus::UnsupportedSecurityLevel { .. } => {
            format!(
                "{peer} does not support this security level for the SNMPv3 user; check auth_protocol and priv_protocol"
            )
        }
        ReportStatus::NotInTimeWindow { .. } => {
            format!(
                "{peer} rejects every request as outside its time window; restart its SNMP agent, or check that no other \
             device has its address"
            )
        }
        ReportStatus::UnknownEngineId { .. } => {
            format!(
                "{peer} rejects the engine ID that it reports; check that no other device has its address"
            )
        }
        ReportStatus::Other { oid, .. } if CONTEXT_REPORTS.contains(&oid.to_string().as_str()) => {
            format!("{peer} does not have the SNMPv3 context; check context")
        }
        other => format!("{peer} rejected the SNMPv3 request: {other}"),
    }
}

#[cfg(test)]
mod tests {
    use super::super::security::Security;
    use super::*;
    use async_snmp::{ResponsePdu, Version};

    /// Returns the keys and the engine for the user of a check definition.
    async fn engine(settings: &str) -> (UserKeys, Arc<Engine>) {
        let definition = format!("snmp a 1.3.6 user kim {settings}");
        let check = elpis_monitor::check::definition::parse(&definition, None, 0).unwrap().check.unwrap();
        let Ok(Security::User(user)) = Security::of(&check) else { panic!("{definition}") };
        let (keys, session) = (UserKeys::derive(user).await.unwrap(), Session::default());
        let report = UsmSecurityParams::new(&b"engine-1"[..], 1, 1, "").unwrap();
        session.learn(&keys, &report, Instant::now()).unwrap();
        (keys, session.engine().unwrap())
    }

    #[tokio::test]
    async fn accepts_only_responses_with_the_key_level_and_id_of_the_request() {
        let settings = "auth md5 auth_password hush-hush priv 3des priv_password hush-hush";
        let (_, ours) = engine(settings).await;
        for (sender, id, is_accepted) in [
            (settings, 7, true),
            (settings, 8, false),
            ("auth md5 auth_password another-1 priv 3des priv_password hush-hush", 7, false),
            ("auth md5 auth_password hush-hush", 7, false),
            ("", 7, false),
        ] {
            let (keys, theirs) = engine(sender).await;
            let response = ResponsePdu::success(Version::V3, id, Vec::new()).unwrap();
            let data = theirs.encode(&keys, response.into(), Instant::now()).unwrap();
            let reply = decode(Some(&ours), 7, &data.into());
            assert_eq!(matches!(reply, Some(Reply::Response(_))), is_accepted, "{sender} {id}");
        }
    }
}
