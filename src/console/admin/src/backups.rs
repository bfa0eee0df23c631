//! Backups.

pub(crate) mod config;
mod destination;
pub mod health;
mod key;
pub(crate) mod page;

use super::{jobs, settings};
use elpis_access::Permission::ManageCluster;
use elpis_api::settings::BackupKeyPair;
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{NO_PARAMS, Operation, op, operations};
use elpis_console_core::http::routing::{get, post};

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    config: config::SECTIONS,
    pages: &[page!("/cluster/backups", &settings::SHOW, get(page::show))],
    forms: &[
        page!("/cluster/backups", &settings::SET, post(page::submit)),
        page!("/cluster/backups/now", &jobs::RUN, post(page::now)),
        page!("/cluster/backups/test", &TEST_DESTINATION, post(page::test_destination)),
        page!("/cluster/backups/key/generate", &GENERATE_KEY, post(key::generate)),
        page!("/cluster/backups/key", &settings::SET, post(key::activate)),
    ],
    manual: "how-to/backup",
    ..Feature::EMPTY
};

operations! {
    GENERATE_KEY = op!("backup key", POST "/api/v1/backups/key", ManageCluster, key::generate_api, NO_PARAMS,
        "Generate a key pair for encrypting backups; save the key file, then set backup_key to the public key")
        .response::<BackupKeyPair>();
}

static TEST_DESTINATION: Operation = Operation::without_api("backup test", ManageCluster);
