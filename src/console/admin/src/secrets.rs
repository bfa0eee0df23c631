//! The encryption of stored credentials.

mod api;
mod key_input;
mod page;
mod service;
mod status;

use elpis_access::Permission::{ManageSecurity, ViewSystem};
use elpis_api::secrets::{DiscardRequest, EncryptionStatus, RecoverKeysRequest, RotateKeyRequest};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{NO_PARAMS, op, operations};
use elpis_console_core::http::routing::{get, post};

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[page!("/settings/encryption", &STATUS, get(page::show))],
    forms: &[
        page!("/settings/encryption/encrypt", &ENCRYPT, post(page::encrypt)),
        page!("/settings/encryption/rotate", &ROTATE, post(page::rotate)),
        page!("/settings/encryption/decrypt", &DECRYPT, post(page::decrypt)),
        page!("/settings/encryption/recover", &RECOVER, post(page::recover)),
        page!("/settings/encryption/discard", &DISCARD, post(page::discard)),
    ],
    manual: "how-to/secrets",
    ..Feature::EMPTY
};

operations! {
    STATUS = op!("secret status", GET "/api/v1/secrets", ViewSystem, api::status, NO_PARAMS,
        "Show whether the stored credentials are encrypted, and with which keys")
        .response::<EncryptionStatus>();
    ENCRYPT = op!("secret encrypt", POST "/api/v1/secrets/encrypt", ManageSecurity, api::encrypt, NO_PARAMS,
        "Start encrypting the stored credentials now")
        .response::<EncryptionStatus>();
    ROTATE = op!("secret rotate", POST "/api/v1/secrets/rotate", ManageSecurity, api::rotate, NO_PARAMS,
        "Replace the data key, and start encrypting the stored credentials with the new one")
        .body::<RotateKeyRequest>().response::<EncryptionStatus>();
    DECRYPT = op!("secret decrypt", POST "/api/v1/secrets/decrypt", ManageSecurity, api::decrypt, NO_PARAMS,
        "Start converting the stored credentials to clear text for seven days, to allow a rollback")
        .response::<EncryptionStatus>();
    RECOVER = op!("secret recover", POST "/api/v1/secrets/recover", ManageSecurity, api::recover, NO_PARAMS,
        "Make the data keys of another cluster readable by this one")
        .body::<RecoverKeysRequest>().response::<EncryptionStatus>();
    DISCARD = op!("secret discard", POST "/api/v1/secrets/discard", ManageSecurity, api::discard, NO_PARAMS,
        "Remove the unreadable values that cannot be entered again, and replace unreadable enrollment keys")
        .body::<DiscardRequest>().response::<EncryptionStatus>();
}
