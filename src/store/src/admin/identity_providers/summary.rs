//! The state of the enabled providers, for self-monitoring and the coverage.

use super::Mapping;
use crate::db::pool::read;
use crate::db::statements::statements;
use crate::{Store, StoreError, boxed};
use std::collections::BTreeMap;

statements! {
    PROVIDER_STATES = "SELECT name, last_error FROM tidentity_provider WHERE enabled<>0 ORDER BY name";
    PROVIDER_SETTINGS = "SELECT name, settings FROM tidentity_provider WHERE enabled<>0 ORDER BY name";
    SEPARATED_MAPPINGS = "SELECT name, mappings FROM tidentity_provider WHERE enabled<>0 \
        AND EXISTS (SELECT 1 FROM tconfig WHERE token='separate_customers' AND value='1') ORDER BY name";
}

/// The state of an enabled provider.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProviderState {
    /// The provider's name.
    pub name: String,
    /// Whether its last sign-in or re-check failed because of the provider or its settings.
    pub is_failing: bool,
}

impl Store {
    /// Returns the names of the enabled providers that give a role in all groups although customers are separated.
    /// Mappings that cannot be read may do so too.
    pub(crate) async fn open_providers(&self) -> Result<Vec<String>, StoreError> {
        let rows: Vec<(String, String)> = read!(self, "reading the mappings of identity providers", |c| {
            Ok(sqlx::query_as(SEPARATED_MAPPINGS).fetch_all(&mut *c).await?)
        })?;
        let is_open = |json: &str| {
            !serde_json::from_str::<Vec<Mapping>>(json)
                .is_ok_and(|all| all.iter().all(|one| one.group.is_some()))
        };
        Ok(rows.into_iter().filter(|(_, json)| is_open(json)).map(|(name, _)| name).collect())
    }

    /// Returns the settings of each enabled provider, by name. They do not include its secret.
    #[boxed]
    pub async fn provider_settings(&self) -> Result<BTreeMap<String, BTreeMap<String, String>>, StoreError> {
        read!(self, "reading the settings of identity providers", |c| {
            let rows: Vec<(String, String)> = sqlx::query_as(PROVIDER_SETTINGS).fetch_all(&mut *c).await?;
            let parse = |(name, settings): (String, String)| match serde_json::from_str(&settings) {
                Ok(settings) => Ok((name, settings)),
                Err(_) => {
                    Err(StoreError::invalid(format!("the settings of the provider {name} are damaged")))
                }
            };
            rows.into_iter().map(parse).collect::<Result<BTreeMap<_, _>, _>>()
        })
    }

    /// Returns the state of each enabled provider, by name.
    #[boxed]
    pub async fn provider_states(&self) -> Result<Vec<ProviderState>, StoreError> {
        read!(self, "reading the state of identity providers", |c| {
            let rows: Vec<(String, String)> = sqlx::query_as(PROVIDER_STATES).fetch_all(&mut *c).await?;
            let state =
                |(name, error): (String, String)| ProviderState { name, is_failing: !error.is_empty() };
            Ok(rows.into_iter().map(state).collect::<Vec<_>>())
        })
    }
}
