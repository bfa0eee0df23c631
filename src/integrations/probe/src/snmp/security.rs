//! The credentials of a check, and the SNMPv3 keys that are derived from them.

use crate::{Failure, credentials};
use async_snmp::v3::SaltCounter;
use async_snmp::{CommunityVersion, DesSaltState, MasterKeys, PersistedDesSaltState};
use elpis_monitor::check::snmp::version;
use elpis_monitor::{Check, usm};
use elpis_panics::inherit_blocking;
use std::error::Error;

/// The SNMP version and the credentials. It contains secrets, so it does not implement `Debug`.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) enum Security {
    Community(CommunityVersion, String),
    User(User),
}

/// An SNMPv3 user.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct User {
    pub(super) name: String,
    pub(super) context: String,
    auth: Option<(usm::AuthProtocol, String)>,
    privacy: Option<(usm::PrivProtocol, String)>,
}

impl Security {
    pub(super) fn of(check: &Check) -> Result<Security, Failure> {
        let community = |version| Ok(Security::Community(version, credentials::decode(&check.community)));
        match version(check) {
            "3" => User::of(check).map(Security::User).map_err(Failure::Failed),
            "2c" => community(CommunityVersion::V2c),
            _ => community(CommunityVersion::V1),
        }
    }
}

impl User {
    fn of(check: &Check) -> Result<User, String> {
        let text = |name: &str| credentials::decode(check.parameter(name));
        let password = |name: &str| match text(name) {
            password if password.len() >= usm::MIN_PASSWORD_BYTES => Ok(password),
            _ => Err(format!("{name} must have at least {} characters", usm::MIN_PASSWORD_BYTES)),
        };
        let name = text("snmp_user");
        if !(1..=usm::MAX_NAME_BYTES).contains(&name.len()) {
            return Err(format!(
                "SNMP version 3 needs a user of 1 to {} bytes; set snmp_user",
                usm::MAX_NAME_BYTES
            ));
        }
        let auth = match check.parameter("auth_protocol") {
            "" => None,
            protocol => Some((usm::AuthProtocol::parse(protocol)?, password("auth_password")?)),
        };
        let privacy = match check.parameter("priv_protocol") {
            "" => None,
            _ if auth.is_none() => {
                return Err("encryption requires authentication; set auth_protocol".to_owned());
            }
            protocol => Some((usm::PrivProtocol::parse(protocol)?, password("priv_password")?)),
        };
        Ok(User { name, context: text("context"), auth, privacy })
    }
}

/// A user with the keys and salts that all of its devices share.
pub(super) struct UserKeys {
    pub(super) user: User,
    /// `None` if the user does not authenticate.
    pub(super) master: Option<MasterKeys>,
    pub(super) aes_salt: SaltCounter,
    pub(super) des_salt: DesSaltState,
}

impl UserKeys {
    /// Derives the keys on another thread, because that hashes a megabyte for each password.
    pub(super) async fn derive(user: User) -> Result<UserKeys, Failure> {
        let derived = tokio::task::spawn_blocking(inherit_blocking(|| UserKeys::derive_blocking(user))).await;
        derived
            .unwrap_or_else(|error| Err(error.into()))
            .map_err(|error| Failure::failed(format!("cannot derive the SNMPv3 keys: {error}")))
    }

    fn derive_blocking(user: User) -> Result<UserKeys, Box<dyn Error + Send + Sync>> {
        let master = match &user.auth {
            Some((protocol, password)) => {
                Some(MasterKeys::new(protocol.name().parse()?, password.as_bytes())?)
            }
            None => None,
        };
        let master = match (master, &user.privacy) {
            (Some(keys), Some((protocol, password))) => {
                Some(keys.with_privacy(protocol.long_name().parse()?, password.as_bytes())?)
            }
            (master, _) => master,
        };
        // A DES salt starts with the sender's boot count, so that it never repeats. Several nodes use one key, so a
        // random number serves that purpose better than a count of their own.
        let epoch = PersistedDesSaltState::new(u32::try_from(SaltCounter::new()?.next() >> 34)? + 1)?;
        let des_salt = DesSaltState::restart(epoch, |_| Ok::<(), std::io::Error>(()))?;
        Ok(UserKeys { user, master, aes_salt: SaltCounter::new()?, des_salt })
    }
}
