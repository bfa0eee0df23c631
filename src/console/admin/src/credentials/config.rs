//! The `credentials` section of configuration files.

use super::ensure_supported;
use elpis_access::Permission::{ManageCredentials, View};
use elpis_console_core::config::{Exporter, Plan, Section, schema};
use elpis_console_core::http::error::ApiError;
use elpis_store::SaveMode;
use elpis_store::credentials::{CREDENTIAL_SETTINGS, CredentialRow, SaveCredential, find_credential};
use serde_json::Value;

pub(super) static SECTIONS: &[Section] = &[Section {
    key: "credentials",
    help: "Named credentials that checks refer to",
    position: 25,
    permissions: (View, ManageCredentials),
    schema: || schema::named_list(schema::keys(CREDENTIAL_SETTINGS)),
    export: |exporter| Box::pin(export(exporter)),
    plan: |plan, value| Box::pin(plan_credentials(plan, value)),
}];

async fn export(exporter: &mut Exporter) -> Result<Value, ApiError> {
    let item = |CredentialRow { credential, .. }: &CredentialRow| {
        let name = credential.name.as_str();
        let mut item = Exporter::all_settings(&["credential", name], CREDENTIAL_SETTINGS, credential);
        item.insert("name".to_owned(), name.into());
        // Every credential has a secret, even if it cannot be decrypted.
        item.insert("secret".to_owned(), Exporter::reference(&["credential", name, "secret"]));
        Value::Object(item)
    };
    Ok(exporter.store.credentials().await?.iter().map(item).collect())
}

async fn plan_credentials(plan: &mut Plan, value: Value) -> Result<(), ApiError> {
    let rows = plan.store.credentials().await?;
    for (name, mut object) in Plan::named_items(value)? {
        let (subject, is_stored) = (format!("credential {name}"), find_credential(&rows, &name).is_ok());
        if !is_stored {
            ensure_supported(&plan.app)?;
        }
        let error_count = plan.errors.len();
        plan.resolve(&subject, &mut object, "secret", is_stored);
        let values = plan.values(&subject, CREDENTIAL_SETTINGS, None, object);
        if plan.errors.len() == error_count {
            plan.inventory.credentials.push(SaveCredential::new(&name, values, SaveMode::AddOrChange));
        }
    }
    Ok(())
}
