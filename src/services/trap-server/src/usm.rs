//! The receiving side of SNMPv3's user-based security model (RFC 3414, section 3.2). Performs no I/O.
//!
//! The receiver of an inform is the authoritative engine. All nodes share one engine ID and derive the engine time
//! from the cluster's clock, so a sender does not notice when a virtual IP moves.

use crate::rejection::Rejection;
use crate::replay::ReplayGuard;
use async_snmp::message::{
    MsgFlags, MsgGlobalData, RawMsgData, RawV3Message, ScopedPdu, SecurityLevel, V3Message,
};
use async_snmp::v3::auth::{authenticate_message, verify_message};
use async_snmp::v3::{PrivKey, SaltCounter, UsmSecurityParams, in_authoritative_time_window, report_oids};
use async_snmp::{
    DecodeConfig, DesSaltState, LocalizedKey, MasterKeys, Pdu, PduType, PersistedDesSaltState, PrivProtocol,
    ResponsePdu, UDP_RECEIVE_LIMITS, Value, VarBind,
};
use bytes::Bytes;
use std::collections::HashMap;
use std::error::Error;

/// The engine never reboots: its time counts from [`ENGINE_EPOCH_S`], 2020-01-01, and fits into 31 bits until 2088.
const ENGINE_BOOTS: u32 = 1;
const ENGINE_EPOCH_S: i64 = 1_577_836_800;

pub(crate) type AnyError = Box<dyn Error + Send + Sync>;

/// A user's master keys; `None` for a user without authentication.
pub(crate) type UserKeys = Option<MasterKeys>;

/// A user's keys, localized to an engine.
#[derive(Default)]
struct Keys {
    authentication: Option<LocalizedKey>,
    privacy: Option<PrivKey>,
}

/// What a reply repeats from its request, and the keys that protect it.
pub(crate) struct Exchange {
    message_id: i32,
    user: Bytes,
    context_engine_id: Bytes,
    context_name: Bytes,
    keys: Keys,
}

/// A message that was not accepted. `report` is the reply that lets its sender correct it.
#[derive(Debug)]
pub struct Refusal {
    /// `None` for the discovery of the engine's ID or time, which is no error.
    pub(crate) reason: Option<Rejection>,
    pub(crate) report: Option<Bytes>,
}

impl From<Rejection> for Refusal {
    fn from(reason: Rejection) -> Refusal {
        Refusal { reason: Some(reason), report: None }
    }
}

pub(crate) struct Engine {
    id: Bytes,
    users: HashMap<Vec<u8>, UserKeys>,
    replays: ReplayGuard,
    reports: u32,
    aes_salt: SaltCounter,
    des_salt: DesSaltState,
}

impl Engine {
    pub(crate) fn new() -> Result<Engine, AnyError> {
        let aes_salt = SaltCounter::new()?;
        // The nodes share their keys, so a random number takes the place of the boot count in DES salts.
        let prefix = PersistedDesSaltState::new((aes_salt.next() % (1 << 30)) as u32 + 1)?;
        let des_salt = DesSaltState::restart(prefix, |_| Ok::<(), std::io::Error>(()))?;
        Ok(Engine {
            id: Bytes::new(),
            users: HashMap::new(),
            replays: ReplayGuard::default(),
            reports: 0,
            aes_salt,
            des_salt,
        })
    }

    pub(crate) fn configure(&mut self, id: Bytes, users: HashMap<Vec<u8>, UserKeys>) {
        self.replays.retain_users(|user| users.contains_key(user));
        (self.id, self.users) = (id, users);
    }

    /// Authenticates and decrypts a message.
    pub(crate) fn open(&mut self, data: &Bytes, now_ms: i64) -> Result<(Pdu, Exchange), Refusal> {
        let config = DecodeConfig::default();
        let message = RawV3Message::decode(data.clone(), config).map_err(|_| Rejection::Malformed)?.value;
        let security = UsmSecurityParams::decode(message.security_params().clone(), config);
        let security = security.map_err(|_| Rejection::Malformed)?.value;
        let mut exchange = Exchange {
            message_id: message.msg_id(),
            user: security.username().clone(),
            context_engine_id: self.id.clone(),
            context_name: Bytes::new(),
            keys: Keys::default(),
        };
        let reason = match self.verify(data, &message, &security, &mut exchange.keys, now_ms) {
            Ok(scoped) => {
                exchange.context_engine_id = scoped.context_engine_id;
                exchange.context_name = scoped.context_name;
                return Ok((scoped.pdu, exchange));
            }
            Err(reason) => reason,
        };
        let is_reportable = message.global_data().msg_flags().reportable;
        let is_discovery = match reason {
            Rejection::UnknownEngine => security.engine_id().is_empty(),
            Rejection::TimeWindow => (security.engine_boots(), security.engine_time()) == (0, 0),
            _ => false,
        };
        // The sender of an inform to another engine must first learn this engine's ID.
        let reported = if *security.engine_id() == self.id { reason } else { Rejection::UnknownEngine };
        let report = if is_reportable { self.report(reported, exchange, now_ms) } else { None };
        Err(Refusal { reason: (!is_discovery || !is_reportable).then_some(reason), report })
    }

    fn verify(
        &mut self,
        data: &Bytes,
        message: &RawV3Message,
        security: &UsmSecurityParams,
        keys: &mut Keys,
        now_ms: i64,
    ) -> Result<ScopedPdu, Rejection> {
        let flags = message.global_data().msg_flags();
        let is_local = *security.engine_id() == self.id;
        // Some senders mark their traps as reportable, so only the PDU's type identifies an inform (RFC 3412, 6.4).
        if security.engine_id().is_empty() {
            return Err(Rejection::UnknownEngine);
        }
        let user = self.users.get(&security.username()[..]).ok_or(Rejection::UnknownUser)?;
        if let Some(master) = user {
            let localized = master.localize(security.engine_id()).map_err(|_| Rejection::Malformed)?;
            *keys = Keys { authentication: Some(localized.0), privacy: localized.1 };
        }
        // A lower level than the user's is refused too, or anybody who knows the name could send traps.
        if flags.security_level != keys.level() {
            return Err(Rejection::SecurityLevel);
        }
        if let Some(key) = &keys.authentication {
            let (offset, length) =
                UsmSecurityParams::find_auth_params_offset(data).ok_or(Rejection::Malformed)?;
            if length != key.mac_len() || !verify_message(key, data, offset, length).unwrap_or(false) {
                return Err(Rejection::Authentication);
            }
            let (boots, time) = (security.engine_boots(), security.engine_time());
            if is_local && !in_authoritative_time_window(ENGINE_BOOTS, engine_time(now_ms), boots, time) {
                return Err(Rejection::TimeWindow);
            }
        }
        let scoped = match (message.msg_data(), &keys.privacy) {
            (RawMsgData::Plaintext { data, .. }, None) => {
                elpis_snmp::decode_scoped_pdu(data).map_err(|_| Rejection::Malformed)?
            }
            (RawMsgData::Encrypted(data), Some(key)) => key
                .decrypt(data, security.engine_boots(), security.engine_time(), security.priv_params())
                .ok()
                .and_then(|plain| elpis_snmp::decode_scoped_pdu(&plain).ok())
                .ok_or(Rejection::Decryption)?,
            _ => return Err(Rejection::Malformed),
        };
        if scoped.pdu.pdu_type() == PduType::InformRequest && !is_local {
            return Err(Rejection::UnknownEngine);
        }
        if !is_local && keys.authentication.is_some() {
            let sender = (security.engine_id().to_vec(), security.username().to_vec());
            let sent = (security.engine_boots(), security.engine_time());
            if !self.replays.admit(sender, sent, security.auth_params(), now_ms.div_euclid(1000)) {
                return Err(Rejection::TimeWindow);
            }
        }
        Ok(scoped)
    }

    fn report(&mut self, reason: Rejection, mut exchange: Exchange, now_ms: i64) -> Option<Bytes> {
        let oid = match reason {
            Rejection::UnknownEngine => report_oids::unknown_engine_ids(),
            Rejection::UnknownUser => report_oids::unknown_user_names(),
            Rejection::SecurityLevel => report_oids::unsupported_sec_levels(),
            Rejection::Authentication => report_oids::wrong_digests(),
            Rejection::TimeWindow => report_oids::not_in_time_windows(),
            Rejection::Decryption => report_oids::decryption_errors(),
            Rejection::Malformed | Rejection::NotNotification | Rejection::Community => return None,
        };
        // Only the report from which a sender takes the time is authenticated.
        let authentication = exchange.keys.authentication.take().filter(|_| reason == Rejection::TimeWindow);
        exchange.keys = Keys { authentication, privacy: None };
        self.reports = self.reports.wrapping_add(1);
        let report = ResponsePdu::report(0, vec![VarBind::new(oid, Value::Counter32(self.reports))]);
        let sealed =
            report.map_err(AnyError::from).and_then(|pdu| self.seal(pdu.into_raw(), &exchange, now_ms));
        sealed.inspect_err(|error| tracing::debug!(%error, "cannot encode an SNMPv3 report")).ok()
    }

    /// Encodes, encrypts and signs a reply.
    pub(crate) fn seal(&self, pdu: Pdu, exchange: &Exchange, now_ms: i64) -> Result<Bytes, AnyError> {
        let (keys, time) = (&exchange.keys, engine_time(now_ms));
        let flags = MsgFlags::new(keys.level(), false);
        let header = MsgGlobalData::new(exchange.message_id, UDP_RECEIVE_LIMITS.advertised(), flags)?;
        let scoped = ScopedPdu::new(exchange.context_engine_id.clone(), exchange.context_name.clone(), pdu);
        let mut security =
            UsmSecurityParams::new(self.id.clone(), ENGINE_BOOTS, time, exchange.user.clone())?;
        if let Some(key) = &keys.authentication {
            security = security.with_auth_placeholder(key.mac_len())?;
        }
        let message = match &keys.privacy {
            None => V3Message::new(header, security.encode()?, scoped)?,
            Some(key) => {
                let plain = scoped.encode_to_bytes()?;
                let (encrypted, salt) = match key.protocol() {
                    PrivProtocol::Des | PrivProtocol::Des3 => {
                        key.encrypt_des_family(&plain, &self.des_salt)?
                    }
                    _ => key.encrypt_aes(&plain, ENGINE_BOOTS, time, &self.aes_salt)?,
                };
                let security = security.with_priv_params(salt)?.encode()?;
                V3Message::new_with_opaque_encrypted_scoped_pdu(header, security, encrypted)?
            }
        };
        let mut encoded = message.encode()?.to_vec();
        if let Some(key) = &keys.authentication {
            let (offset, length) = UsmSecurityParams::find_auth_params_offset(&encoded)
                .ok_or("the reply has no field for its digest")?;
            authenticate_message(key, &mut encoded, offset, length)?;
        }
        Ok(encoded.into())
    }
}

impl Keys {
    fn level(&self) -> SecurityLevel {
        match (&self.authentication, &self.privacy) {
            (None, _) => SecurityLevel::NoAuthNoPriv,
            (Some(_), None) => SecurityLevel::AuthNoPriv,
            (Some(_), Some(_)) => SecurityLevel::AuthPriv,
        }
    }
}

fn engine_time(now_ms: i64) -> u32 {
    (now_ms / 1000 - ENGINE_EPOCH_S).clamp(0, i32::MAX.into()) as u32
}
