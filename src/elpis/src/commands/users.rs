//! `elpis user …`: manages the users of the console.

use super::monitor::{done, encoded, list};
use super::secret;
use crate::cli::{Scope, User};
use crate::locate::Cluster;
use anyhow::Result;
use elpis_node_api::Method;
use serde_json::json;

pub(super) async fn user(cluster: &Cluster, scope: &Scope, order: User) -> Result<()> {
    match order {
        User::List => {
            let users = cluster.api(Method::GET, "/api/v1/users", None).await?;
            list(scope, &users, &["name", "full_name", "role", "last_sign_in"], "no users yet");
        }
        User::Add { name, role, password_file } => {
            let mut body = json!({ "name": name, "role": role });
            if let Some(given) = password_file.map(|file| secret::chosen(&file)).transpose()? {
                body["password"] = given.into();
            }
            let said = cluster.api(Method::POST, "/api/v1/users", Some(&body)).await?;
            let password = said["password"].as_str().unwrap_or("from the file");
            done(scope, &said, &format!("user {name} ({role}) created with the password {password}"));
        }
        User::Set { name, role } => {
            let path = format!("/api/v1/users/{}", encoded(&name));
            let said = cluster.api(Method::PATCH, &path, Some(&json!({ "role": role }))).await?;
            done(scope, &said, &format!("user {name} now has the role {role}"));
        }
        User::Delete { name } => {
            let said =
                cluster.api(Method::DELETE, &format!("/api/v1/users/{}", encoded(&name)), None).await?;
            done(scope, &said, &format!("user {name} deleted; all their sessions have ended"));
        }
        User::ResetPassword { name, password_file } => {
            let given = password_file.map(|file| secret::chosen(&file)).transpose()?;
            let body = given.map_or_else(|| json!({}), |password| json!({ "password": password }));
            let path = format!("/api/v1/users/{}/password", encoded(&name));
            let said = cluster.api(Method::POST, &path, Some(&body)).await?;
            let password = said["password"].as_str().unwrap_or("from the file");
            done(
                scope,
                &said,
                &format!("user {name} now has the password {password}; all their sessions have ended"),
            );
        }
    }
    Ok(())
}
