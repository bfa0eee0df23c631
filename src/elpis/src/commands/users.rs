//! `elpis user …`: manages the users of the console.

use super::monitor::{percent_encode, print_list, print_outcome};
use super::secret;
use crate::cli::{GlobalOptions, User};
use crate::locate::ClusterClient;
use anyhow::Result;
use elpis_node_api::Method;
use serde_json::json;

pub(super) async fn user(cluster: &ClusterClient, scope: &GlobalOptions, command: User) -> Result<()> {
    match command {
        User::List => {
            let users = cluster.call_api(Method::GET, "/api/v1/users", None).await?;
            print_list(scope, &users, &["name", "full_name", "role", "last_sign_in"], "no users yet");
        }
        User::Add { name, role, password_file } => {
            let mut body = json!({ "name": name, "role": role });
            if let Some(new_password) = password_file.map(|file| secret::read_new(&file)).transpose()? {
                body["password"] = new_password.into();
            }
            let response = cluster.call_api(Method::POST, "/api/v1/users", Some(&body)).await?;
            let password = response["password"].as_str().unwrap_or("from the file");
            print_outcome(
                scope,
                &response,
                &format!("user {name} ({role}) created with the password {password}"),
            );
        }
        User::Set { name, role } => {
            let path = format!("/api/v1/users/{}", percent_encode(&name));
            let response = cluster.call_api(Method::PATCH, &path, Some(&json!({ "role": role }))).await?;
            print_outcome(scope, &response, &format!("user {name} now has the role {role}"));
        }
        User::Delete { name } => {
            let response = cluster
                .call_api(Method::DELETE, &format!("/api/v1/users/{}", percent_encode(&name)), None)
                .await?;
            print_outcome(scope, &response, &format!("user {name} deleted; all their sessions have ended"));
        }
        User::ResetPassword { name, password_file } => {
            let new_password = password_file.map(|file| secret::read_new(&file)).transpose()?;
            let body = new_password.map_or_else(|| json!({}), |password| json!({ "password": password }));
            let path = format!("/api/v1/users/{}/password", percent_encode(&name));
            let response = cluster.call_api(Method::POST, &path, Some(&body)).await?;
            let password = response["password"].as_str().unwrap_or("from the file");
            print_outcome(
                scope,
                &response,
                &format!("user {name} now has the password {password}; all their sessions have ended"),
            );
        }
    }
    Ok(())
}
