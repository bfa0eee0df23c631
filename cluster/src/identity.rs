//! The identity of this node, stored in its data directory: its key, the pin of that key, and its enrollment
//! in a cluster.

use crate::key::ClusterKey;
use crate::profile::Kept;
use crate::types::hex;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Format version of `node.json`.
const FILE: u16 = 1;
/// File name of the cluster key.
const CLUSTER_KEY: &str = "cluster.key";

/// An error in loading or storing the identity.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    #[error("cannot use {path}: {source}; check its owner and permissions")]
    File { path: PathBuf, source: std::io::Error },
    #[error(
        "cannot read {path}: {why}; remove this node from the cluster, empty its data directory and \
         join again"
    )]
    Damaged { path: PathBuf, why: String },
    #[error("cannot generate a key: {0}")]
    Key(#[from] rcgen::Error),
    #[error("cannot generate a key: the system's random number generator failed")]
    Randomness,
}

/// This node's enrollment in its cluster (`node.json`). Written on admission, and when the generation or the
/// timing profile changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    pub version: u16,
    pub node: u64,
    /// UUID of this node.
    pub uuid: String,
    pub cluster: String,
    pub generation: u64,
    /// Pins and addresses of the members at the time of admission, by node ID. They are used until the node
    /// has the replicated state.
    pub peers: BTreeMap<u64, Peer>,
    /// The timing profile that Raft starts with. `None` if the file was written by a version without
    /// profiles.
    #[serde(default)]
    pub profile: Option<Kept>,
}

/// A member as it was known when this node joined.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    pub spki: String,
    pub address: String,
}

/// A node's key and its enrollment in a cluster.
#[derive(Clone, Debug)]
pub struct Identity {
    /// Pin of this node's key, in hex.
    pub spki: String,
    /// `None` until the node belongs to a cluster.
    pub place: Option<Place>,
    /// The kernel's boot ID, which distinguishes a restarted process from a cloned machine.
    pub boot_id: String,
    pub(crate) certificate: CertificateDer<'static>,
    pub(crate) key: Arc<PrivateKeyDer<'static>>,
    /// `None` until the node belongs to a cluster.
    pub(crate) cluster_key: Option<ClusterKey>,
    folder: PathBuf,
}

impl Identity {
    /// Loads the identity from the data directory. Creates the directory and the key on first use.
    ///
    /// # Errors
    /// If the directory or a file in it is inaccessible or corrupt.
    pub fn open(folder: &Path) -> Result<Self, IdentityError> {
        let at = |path: &Path| {
            let path = path.to_owned();
            move |source| IdentityError::File { path, source }
        };
        std::fs::create_dir_all(folder).map_err(at(folder))?;
        let path = folder.join("node.key");
        let pair = match std::fs::read_to_string(&path) {
            Ok(pem) => rcgen::KeyPair::from_pem(&pem)
                .map_err(|e| IdentityError::Damaged { path: path.clone(), why: e.to_string() })?,
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => {
                let pair = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
                write_whole(&path, pair.serialize_pem().as_bytes()).map_err(at(&path))?;
                pair
            }
            Err(e) => return Err(at(&path)(e)),
        };
        let certificate = elpis_tls::carrying(&pair)?;
        let spki = elpis_tls::spki_pin(&certificate).ok_or_else(|| IdentityError::Damaged {
            path: path.clone(),
            why: "the certificate for this key is invalid".to_owned(),
        })?;
        let place_path = folder.join("node.json");
        let place = match std::fs::read(&place_path) {
            Ok(body) => Some(read_place(&place_path, &body)?),
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => None,
            Err(e) => return Err(at(&place_path)(e)),
        };
        let cluster_key = read_cluster_key(&folder.join(CLUSTER_KEY))?;
        let boot_id =
            std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default().trim().to_owned();
        Ok(Identity {
            spki,
            place,
            boot_id,
            certificate,
            key: Arc::new(PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(pair.serialize_der()))),
            cluster_key,
            folder: folder.to_owned(),
        })
    }

    /// Generates and stores the key of a new cluster.
    pub(crate) fn make_cluster_key(&mut self) -> Result<(), IdentityError> {
        self.keep_cluster_key(ClusterKey::random().ok_or(IdentityError::Randomness)?)
    }

    /// Stores the cluster key. Call this before saving the enrollment, so that an enrolled node always has
    /// the key.
    pub(crate) fn keep_cluster_key(&mut self, key: ClusterKey) -> Result<(), IdentityError> {
        let path = self.folder.join(CLUSTER_KEY);
        write_whole(&path, key.text().as_bytes()).map_err(|source| IdentityError::File { path, source })?;
        self.cluster_key = Some(key);
        Ok(())
    }

    /// Stores the enrollment durably.
    ///
    /// # Errors
    /// If `node.json` cannot be written.
    pub fn settle(&mut self, mut place: Place) -> Result<(), IdentityError> {
        place.version = FILE;
        let path = self.folder.join("node.json");
        let body = serde_json::to_vec_pretty(&place)
            .map_err(|e| IdentityError::Damaged { path: path.clone(), why: e.to_string() })?;
        write_whole(&path, &body).map_err(|source| IdentityError::File { path, source })?;
        self.place = Some(place);
        Ok(())
    }

    /// Returns the cluster key, or `None` if the node does not belong to a cluster yet.
    #[must_use]
    pub fn cluster_key(&self) -> Option<&ClusterKey> {
        self.cluster_key.as_ref()
    }

    /// Returns the data directory, which holds the key, the enrollment and the Raft log.
    #[must_use]
    pub fn folder(&self) -> &Path {
        &self.folder
    }
}

fn read_cluster_key(path: &Path) -> Result<Option<ClusterKey>, IdentityError> {
    match std::fs::read_to_string(path) {
        Ok(text) => match ClusterKey::read(&text) {
            Some(key) => Ok(Some(key)),
            None => Err(IdentityError::Damaged {
                path: path.to_owned(),
                why: "the file does not contain a valid key".to_owned(),
            }),
        },
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(source) => Err(IdentityError::File { path: path.to_owned(), source }),
    }
}

fn read_place(path: &Path, body: &[u8]) -> Result<Place, IdentityError> {
    let damaged = |why: String| IdentityError::Damaged { path: path.to_owned(), why };
    let place: Place = serde_json::from_slice(body).map_err(|e| damaged(e.to_string()))?;
    if place.version != FILE {
        return Err(damaged(format!(
            "the file has format version {}, but this version of Elpis supports {FILE}",
            place.version
        )));
    }
    Ok(place)
}

/// Writes a file atomically, accessible only to its owner.
pub(crate) fn write_whole(path: &Path, body: &[u8]) -> std::io::Result<()> {
    elpis_node_api::atomic_file::write_whole(path, body, 0o600)
}

/// Generates a random (version 4) UUID.
///
/// # Errors
/// If the system's random number generator fails.
pub fn new_uuid() -> Result<String, rcgen::Error> {
    let mut bytes = [0u8; 16];
    aws_lc_rs::rand::fill(&mut bytes).map_err(|_| rcgen::Error::RingUnspecified)?;
    bytes[6] = (bytes[6] & 0x0f) | 0x40;
    bytes[8] = (bytes[8] & 0x3f) | 0x80;
    let h = hex(&bytes);
    Ok(format!("{}-{}-{}-{}-{}", &h[..8], &h[8..12], &h[12..16], &h[16..20], &h[20..]))
}
