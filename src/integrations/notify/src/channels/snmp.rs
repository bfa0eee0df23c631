//! SNMP v2c and v3 traps of `DISMAN-EVENT-MIB`: one trap for each change.

use crate::body::truncate;
use crate::notification::{Entry, State};
use crate::snmp_engine::EngineCache;
use crate::{Channel, Notification, Outcome, Properties, Transport};
use async_snmp::{Auth, AuthProtocol, Client, Oid, PrivProtocol, UsmConfig, Value, VarBind};
use elpis_monitor::alert::{SnmpAuthProtocol, SnmpPrivProtocol, SyslogSnmpTarget, TrapUser};
use futures_util::future::BoxFuture;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};
use tokio::time::timeout;

const SEND_TIMEOUT: Duration = Duration::from_secs(20);
/// `dismanEventMIBNotifications` and `dismanEventMIBNotificationObjects`.
const NOTIFICATIONS: [u32; 9] = [1, 3, 6, 1, 2, 1, 88, 2, 0];
const OBJECTS: [u32; 9] = [1, 3, 6, 1, 2, 1, 88, 2, 1];
const TRIGGER_FIRED: u32 = 1;
const TRIGGER_RISING: u32 = 2;
const TRIGGER_FALLING: u32 = 3;
/// The size of an `SnmpAdminString`.
const MAX_STRING_BYTES: usize = 255;
/// The origin of `sysUpTime`.
static START: LazyLock<Instant> = LazyLock::new(Instant::now);

#[derive(Debug)]
pub(crate) struct SnmpTransport {
    manager: SyslogSnmpTarget,
    /// Its key is the community, or the v3 passwords.
    channel: Channel,
    engine: Arc<EngineCache>,
}

impl SnmpTransport {
    pub(crate) fn new(
        manager: SyslogSnmpTarget,
        channel: &Channel,
        engine: Arc<EngineCache>,
    ) -> SnmpTransport {
        SnmpTransport { manager, channel: channel.clone(), engine }
    }

    /// Returns the part of the result that names the v3 engine.
    async fn send_traps(&self, notification: &Notification) -> Result<String, String> {
        let (address, secret) =
            ((self.manager.host.as_str(), self.manager.port), self.channel.secret.as_str());
        let (builder, origin) = match &self.manager.user {
            Some(user) => {
                let engine = self.engine.current().await?;
                let origin = format!(" from the SNMP engine {engine}");
                (
                    Client::builder(address, usm_auth(user, secret)?).local_authoritative_engine(engine.0),
                    origin,
                )
            }
            None => (
                Client::builder(address, Auth::v2c(if secret.is_empty() { "public" } else { secret })),
                String::new(),
            ),
        };
        let client = builder.connect().await.map_err(|error| error.to_string())?;
        for entry in notification.history() {
            let kind = match entry.state {
                State::Test => TRIGGER_FIRED,
                state if state.is_trigger() => TRIGGER_RISING,
                _ => TRIGGER_FALLING,
            };
            let uptime = u32::try_from(START.elapsed().as_millis() / 10).unwrap_or(u32::MAX);
            let trap = oid(NOTIFICATIONS, &[kind]);
            client
                .send_trap(&trap, uptime, varbinds(notification, &entry))
                .await
                .map_err(|error| error.to_string())?;
        }
        Ok(origin)
    }
}

impl Transport for SnmpTransport {
    fn properties(&self) -> Properties {
        Properties { concurrency: 16, ..Properties::default() }
    }

    fn send<'a>(&'a self, notification: &'a Notification, _: &'a [String]) -> BoxFuture<'a, Outcome> {
        Box::pin(async {
            let name = format!("{}:{}", self.manager.host, self.manager.port);
            match timeout(SEND_TIMEOUT, self.send_traps(notification)).await {
                Ok(Ok(origin)) => {
                    Outcome::Sent(format!("sent{origin} to {name}, which does not acknowledge"))
                }
                Ok(Err(why)) => Outcome::unsent(format!("{name}: {why}")),
                Err(_) => {
                    Outcome::unconfirmed(format!("{name}: not sent within {} s", SEND_TIMEOUT.as_secs()))
                }
            }
        })
    }
}

fn oid(prefix: [u32; 9], arcs: &[u32]) -> Oid {
    Oid::from_slice(&[&prefix, arcs].concat())
}

fn varbinds(notification: &Notification, entry: &Entry) -> Vec<VarBind> {
    let string = |object: u32, text: &str| {
        let bytes = truncate(text, MAX_STRING_BYTES, char::len_utf8).into_bytes();
        VarBind::new(oid(OBJECTS, &[object, 0]), Value::OctetString(bytes.into()))
    };
    let status = match entry.state {
        State::Critical => 1,
        State::Warning | State::Alert => 2,
        State::Unknown => 3,
        _ => 0,
    };
    let notes: String = entry.notes.iter().map(|note| format!("; {note}")).collect();
    // Without the MIB, managers show a string in hex if it has a non-ASCII character.
    let detail = format!("{}: {}{notes}", entry.state.label(), entry.detail);
    let detail = detail.replace('≥', ">=").replace('\u{a0}', " ");
    vec![
        // Managers pair a falling trap with its rising one by this name.
        string(1, &entry.subject),
        string(2, &notification.cluster),
        string(3, &detail),
        VarBind::new(oid(OBJECTS, &[4, 0]), Value::ObjectIdentifier(Oid::from_slice(&[0, 0]))),
        VarBind::new(oid(OBJECTS, &[5, 0]), Value::Integer(status)),
    ]
}

fn usm_auth(user: &TrapUser, secret: &str) -> Result<Auth, String> {
    let hash = match user.hash {
        SnmpAuthProtocol::Md5 => AuthProtocol::Md5,
        SnmpAuthProtocol::Sha1 => AuthProtocol::Sha1,
        SnmpAuthProtocol::Sha224 => AuthProtocol::Sha224,
        SnmpAuthProtocol::Sha256 => AuthProtocol::Sha256,
        SnmpAuthProtocol::Sha384 => AuthProtocol::Sha384,
        SnmpAuthProtocol::Sha512 => AuthProtocol::Sha512,
    };
    let cipher = user.cipher.map(|cipher| match cipher {
        SnmpPrivProtocol::Aes128 => PrivProtocol::Aes128,
        // The hash is at least as long as the key, so the key extension method does not matter.
        SnmpPrivProtocol::Aes192 => PrivProtocol::Aes192Blumenthal,
        SnmpPrivProtocol::Aes256 => PrivProtocol::Aes256Blumenthal,
    });
    let (auth_password, privacy_password) = user.passwords(secret)?;
    let config = UsmConfig::new(user.name.clone());
    let config = match cipher {
        Some(cipher) => config.auth_priv(hash, auth_password, cipher, privacy_password),
        None => config.auth(hash, auth_password),
    };
    Ok(config.map_err(|error| error.to_string())?.into())
}
