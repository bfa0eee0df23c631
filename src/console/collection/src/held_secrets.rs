//! Lets a form be shown again without asking for its secrets again. Their inputs get a token instead.

use crate::recent::Recent;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::ui::form::{FormState, SECRET_DISCARDED};
use elpis_monitor::setting::may_contain_secret;
use std::sync::Arc;

const TOKEN_PREFIX: &str = "(entered)";

static SECRETS: Recent<String> = Recent::new(256);

/// Replaces the secrets in these fields with tokens.
pub(crate) fn hold(form: &mut FormState, names: &[&str], user: &str) -> Result<(), ApiError> {
    for name in names {
        // A live preview leaves the inputs as they are, and new tokens would displace those in use.
        if form.is_preview() {
            form.set(name, "");
        } else if let Some(secret) =
            form.values().get(*name).filter(|value| may_contain_secret(value)).cloned()
        {
            form.set(name, format!("{TOKEN_PREFIX}{}", SECRETS.insert(user, Arc::new(secret))?));
        }
    }
    Ok(())
}

/// Reverses [`hold`]. A token that has expired or was edited is an error at its field.
pub(crate) fn restore(form: &mut FormState, names: &[&str], user: &str) {
    for name in names {
        if form.get(name).contains(TOKEN_PREFIX) {
            let secret = form.get(name).strip_prefix(TOKEN_PREFIX).and_then(|key| SECRETS.find(key, user));
            if secret.is_none() {
                form.add_error(name, SECRET_DISCARDED);
            }
            form.set(name, secret.map(|secret| secret.to_string()).unwrap_or_default());
        }
    }
}
