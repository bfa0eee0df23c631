//! Adds imported users with their password hashes and API tokens.

use super::PrivateSection;
use aws_lc_rs::digest;
use elpis_access::PasswordPolicy;
use elpis_console_core::auth::password::given_or_generated;
use elpis_console_core::auth::sign_in::{PasswordUse, hash_password, import_hash};
use elpis_console_core::config::Plan;
use elpis_console_core::http::error::ApiError;
use elpis_store::access::NamedGrant;
use elpis_store::api_tokens::{CreateApiToken, TokenActor};
use elpis_store::{AddUser, Secret, SetUserLanguage, SetUserTimeZone};
use serde::Deserialize;
use serde_json::Value;

pub(super) const SECTIONS: &[PrivateSection] =
    &[(elpis_pandora::users::SECTION, |plan, value| Box::pin(plan_users(plan, value)))];

const TOKEN_NAME: &str = "pandora";

#[derive(Deserialize)]
struct User {
    name: String,
    #[serde(default)]
    full_name: String,
    /// Each role with its group.
    grants: Vec<(String, Option<String>)>,
    timezone: Option<String>,
    language: Option<String>,
    /// The source's hash.
    password: Option<(String, PasswordUse)>,
    token: Option<String>,
}

async fn plan_users(plan: &mut Plan, value: Value) -> Result<(), ApiError> {
    // The parser's message could quote a secret.
    let users: Vec<User> =
        serde_json::from_value(value).map_err(|_| ApiError::internal("a translated user is malformed"))?;
    for User { name, full_name, grants, timezone, language, password, token } in users {
        let password = match password {
            // Hashing is slow on purpose, and a dry run stores nothing.
            _ if plan.dry_run => Secret::default(),
            Some((hash, usage)) => import_hash(&plan.app, &hash, usage).await?,
            None => {
                let (unknown, origin) = given_or_generated(&PasswordPolicy::default(), None, &name)?;
                hash_password(&plan.app, unknown, origin).await?
            }
        };
        let (subject, actor) = (format!("user {name}"), plan.caller.access().clone());
        let grants = grants.into_iter().map(|(role, group)| NamedGrant { role, group }).collect();
        // This fails if the user exists, so the further steps never reach somebody else's account.
        plan.step(
            &subject,
            AddUser { actor: actor.clone(), name: name.clone(), full_name, password, grants },
        );
        if let Some(timezone) = timezone {
            plan.step(&subject, SetUserTimeZone { user: name.clone(), timezone });
        }
        if let Some(language) = language {
            plan.step(&subject, SetUserLanguage { user: name.clone(), language });
        }
        if let Some(token) = token {
            let mut hash = [0; 32];
            hash.copy_from_slice(digest::digest(&digest::SHA256, token.as_bytes()).as_ref());
            let command = CreateApiToken {
                actor: TokenActor { user: None, access: actor },
                created_by: plan.caller.name().to_owned(),
                hash,
                user: name,
                name: TOKEN_NAME.to_owned(),
                role: String::new(),
                groups: Vec::new(),
                expires: None,
            };
            plan.step(&subject, command);
        }
    }
    Ok(())
}
