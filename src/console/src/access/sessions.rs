//! User sessions. A session token is 32 random bytes in a cookie. The database stores its SHA-256 hash, so
//! every node can validate it.

use super::sign_in::{Origin, origin};
use crate::app::App;
use crate::error::Refused;
use aws_lc_rs::{constant_time, digest, hmac, rand};
use elpis_monitor::Role;
use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use tokio::time::{Duration, Instant};

/// Lifetime of a session, in seconds.
pub(crate) const LIFETIME_S: i64 = 12 * 3600;
/// How long a cached session is trusted without a database lookup. A sign-out on another node takes up to
/// this long to apply here.
const FRESH: Duration = Duration::from_secs(10);
/// How long a cached session stays valid while the database is unavailable, which is when operators need the
/// cluster page.
const WITHOUT_DATABASE: Duration = Duration::from_secs(3600);
/// Maximum number of cached sessions.
const REMEMBERED: usize = 1_000;

/// The signed-in user of a session.
#[derive(Clone, Debug)]
pub(crate) struct Person {
    pub(crate) name: String,
    pub(crate) token: Token,
    /// Whether the password was generated. If so, the user can do nothing but change it.
    pub(crate) must_change: bool,
    pub(crate) role: Role,
}

/// A session token, as stored in the browser's cookie.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Token([u8; 32]);

impl std::fmt::Debug for Token {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Token(..)")
    }
}

impl Token {
    pub(crate) fn random() -> Result<Token, Refused> {
        let mut bytes = [0; 32];
        rand::fill(&mut bytes).map_err(|_| {
            Refused::internal("the system's random number generator failed; restart this machine")
        })?;
        Ok(Token(bytes))
    }

    pub(crate) fn text(&self) -> String {
        hex(&self.0)
    }

    pub(crate) fn from_text(text: &str) -> Option<Token> {
        let mut bytes = [0; 32];
        if text.len() != 64 || !text.is_ascii() {
            return None;
        }
        for (i, byte) in bytes.iter_mut().enumerate() {
            *byte = u8::from_str_radix(text.get(2 * i..2 * i + 2)?, 16).ok()?;
        }
        Some(Token(bytes))
    }

    /// Returns the token's SHA-256 hash, as stored in the database.
    pub(crate) fn hash(&self) -> [u8; 32] {
        let mut hash = [0; 32];
        hash.copy_from_slice(digest::digest(&digest::SHA256, &self.0).as_ref());
        hash
    }

    /// Returns the CSRF token that forms must submit. Only pages served to this session contain it.
    pub(crate) fn csrf(&self) -> String {
        let key = hmac::Key::new(hmac::HMAC_SHA256, &self.0);
        hex(hmac::sign(&key, b"elpis form").as_ref())
    }

    /// Returns a MAC of `value`, as proof that this session performed the action that `value` identifies.
    pub(crate) fn seal(&self, what: u64) -> u64 {
        let key = hmac::Key::new(hmac::HMAC_SHA256, &self.0);
        let tag = hmac::sign(&key, format!("elpis done {what}").as_bytes());
        tag.as_ref().iter().take(8).fold(0, |seal, byte| seal << 8 | u64::from(*byte))
    }

    pub(crate) fn is_csrf(&self, given: &str) -> bool {
        same(self.csrf().as_bytes(), given.as_bytes())
    }
}

/// Compares two byte strings in constant time.
pub(crate) fn same(a: &[u8], b: &[u8]) -> bool {
    constant_time::verify_slices_are_equal(a, b).is_ok()
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|b| format!("{b:02x}")).collect()
}

struct Known {
    user: String,
    expires: i64,
    must_change: bool,
    role: Role,
    seen: Instant,
}

/// A cache of the sessions that this process has read from the database.
#[derive(Default)]
pub(crate) struct Sessions {
    known: Mutex<HashMap<[u8; 32], Known>>,
}

impl Sessions {
    fn known(&self, hash: &[u8; 32], now: i64, age: Duration) -> Option<(String, bool, Role)> {
        let known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        let one = known.get(hash)?;
        (one.expires > now && one.seen.elapsed() < age).then(|| (one.user.clone(), one.must_change, one.role))
    }

    pub(crate) fn remember(&self, hash: [u8; 32], user: &str, expires: i64, must_change: bool, role: Role) {
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        if known.len() >= REMEMBERED {
            known.retain(|_, one| one.seen.elapsed() < FRESH);
        }
        if known.len() >= REMEMBERED {
            known.clear();
        }
        let known_one = Known { user: user.to_owned(), expires, must_change, role, seen: Instant::now() };
        known.insert(hash, known_one);
    }

    /// Evicts all sessions of `user` except the one with the hash `keep`.
    pub(crate) fn forget_all_but(&self, user: &str, keep: Option<&[u8; 32]>) {
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        known.retain(|hash, one| one.user != user || Some(hash) == keep);
    }

    pub(crate) fn forget(&self, hash: &[u8; 32]) {
        self.known.lock().unwrap_or_else(PoisonError::into_inner).remove(hash);
    }
}

/// Converts the database's `is_admin` flag to a role.
pub(crate) fn role(is_admin: bool) -> Role {
    if is_admin { Role::Admin } else { Role::Reader }
}

/// Looks a session up in the database, bypassing the cache.
pub(crate) async fn confirmed(app: &App, token: Token) -> Result<Option<Person>, Refused> {
    let found = app.db.store()?.session(&token.hash(), app.now()).await?;
    Ok(found.map(|open| {
        let must_change = origin(open.password.expose()) == Origin::Made;
        Person { name: open.user, token, must_change, role: role(open.is_admin) }
    }))
}

/// Returns the user of a valid session, from the cache if possible.
pub(crate) async fn find(app: &App, token: Token) -> Result<Option<Person>, Refused> {
    let (hash, now) = (token.hash(), app.now());
    // Bypass the cache if a password change is pending: the user may have changed it on another node.
    if let Some((name, false, role)) = app.sessions.known(&hash, now, FRESH) {
        return Ok(Some(Person { name, token, must_change: false, role }));
    }
    let asked = match app.db.store() {
        Ok(store) => store.session(&hash, now).await.map_err(Refused::from),
        Err(refused) => Err(refused),
    };
    match asked {
        Ok(Some(open)) => {
            let must_change = origin(open.password.expose()) == Origin::Made;
            let role = role(open.is_admin);
            app.sessions.remember(hash, &open.user, open.expires, must_change, role);
            Ok(Some(Person { name: open.user, token, must_change, role }))
        }
        Ok(None) => {
            app.sessions.forget(&hash);
            Ok(None)
        }
        Err(refused) => match app.sessions.known(&hash, now, WITHOUT_DATABASE) {
            Some((name, must_change, role)) => Ok(Some(Person { name, token, must_change, role })),
            None => Err(refused),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_survives_its_text_and_its_form_token_is_its_own() {
        let (a, b) = (Token::random().unwrap(), Token::random().unwrap());
        assert_eq!(Token::from_text(&a.text()), Some(a.clone()));
        assert!(a.is_csrf(&a.csrf()) && !a.is_csrf(&b.csrf()) && !a.is_csrf(""));
        for bad in ["", "zz", &"é".repeat(32), &"x".repeat(64)] {
            assert_eq!(Token::from_text(bad), None);
        }
    }
}
