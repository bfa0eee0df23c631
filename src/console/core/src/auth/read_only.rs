//! Read-only consoles. On a node that the setting `read_only_consoles` lists, sessions and tokens keep only the
//! permissions to read and to change their own account. The local socket is exempt, so the setting can be undone.

use super::Principal;
use crate::app::App;
use crate::http::error::ApiError;
use elpis_access::Permission;
use elpis_tasks::Next;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// Whether this node's console is read-only, as last read; `None` until the first read.
#[derive(Default)]
pub struct ReadOnlyState(Mutex<Option<bool>>);

impl ReadOnlyState {
    fn get(&self) -> Option<bool> {
        *self.0.lock()
    }

    pub fn is_on(&self) -> bool {
        self.get() == Some(true)
    }
}

async fn refresh(app: &App) -> Result<bool, ApiError> {
    let is_on = app.db.store()?.read_only_consoles().await?.contains(&app.link.welcome().name);
    *app.read_only.0.lock() = Some(is_on);
    Ok(is_on)
}

/// Follows the setting, so that no request waits for it. While the database is unavailable, the last value applies.
pub(crate) async fn follow(app: &App) {
    let mut task = app.tasks.start("read which consoles are read-only", Duration::from_millis(500));
    loop {
        task.finish_step(refresh(app).await.map(|_| Next::OnChange)).await;
    }
}

/// Whether a request was authorized on a read-only console. It is in the request's extensions, so that a page agrees
/// with its caller's permissions even if the setting changes in between.
#[derive(Clone, Copy, Debug)]
pub(crate) struct IsReadOnly(pub(crate) bool);

/// Removes the permissions that a read-only console withholds.
pub(super) async fn restrict(app: &App, principal: &mut Principal) -> Result<IsReadOnly, ApiError> {
    if principal.auth_method == "command" {
        return Ok(IsReadOnly(false));
    }
    let is_on = match app.read_only.get() {
        Some(is_on) => is_on,
        None => refresh(app).await?,
    };
    if is_on {
        let is_write =
            |permission: Permission| !permission.is_read_only() && permission != Permission::ChangeOwn;
        principal.access = Arc::new(principal.access.as_ref().clone().without(is_write));
    }
    Ok(IsReadOnly(is_on))
}
