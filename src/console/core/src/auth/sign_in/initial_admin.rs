//! Creates the first administrator.

use super::hashing::{PasswordOrigin, hash_password, verify_password};
use crate::app::App;
use crate::auth::{password, secrets};
use crate::http::error::ApiError;
use elpis_store::User;
use std::path::Path;
use std::time::Duration;

pub const ADMIN_USER: &str = "admin";

/// Creates the initial administrator if there are no users, with the password in `file`, which is generated
/// if it is missing. Then removes the file once the password has been changed.
pub(crate) async fn bootstrap_admin(app: &App, file: &Path, origin: PasswordOrigin) {
    let mut task = app.tasks.start("create the first administrator", Duration::from_millis(500));
    while let Err(error) = create_initial_admin(app, file, origin).await {
        task.finish_step(Err(error)).await;
    }
    drop(task);
    password::retire_initial_password(app, file).await;
}

async fn create_initial_admin(app: &App, file: &Path, origin: PasswordOrigin) -> Result<(), ApiError> {
    let store = app.db.store()?;
    if store.has_admin().await? {
        return Ok(());
    }
    if !app.db.can_write() {
        return Err(ApiError::unavailable("this node holds no lease yet"));
    }
    let (password, generated) = secrets::read_or_create(file, secrets::random_hex)
        .map_err(|error| ApiError::internal(format!("{}: {error}", file.display())))?;
    let user = User {
        name: ADMIN_USER.to_owned(),
        full_name: "Administrator".to_owned(),
        password: hash_password(app, password.clone(), origin).await?,
        is_admin: true,
    };
    let (user, now) = (&user, app.now());
    app.db.write(|store, writer| async move { store.create_first_user(&writer, user, now).await }).await?;
    // Another node may have created the user first with a different password, in which case this one is
    // invalid.
    let is_ours = match store.user(ADMIN_USER).await? {
        Some(existing) => verify_password(app, &password, existing.password.expose()).await?,
        None => false,
    };
    if is_ours {
        tracing::info!(user = ADMIN_USER, file = %file.display(), "created the initial user; the password is in this file");
    } else if generated {
        let _ = std::fs::remove_file(file);
    }
    Ok(())
}
