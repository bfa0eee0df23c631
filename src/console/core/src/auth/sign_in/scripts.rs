//! Authenticates scripts that send a user name and a password with every request.

use super::audit;
use super::client::Client;
use super::credentials::{Credentials, identify, incorrect_password};
use super::hashing::{PasswordOrigin, origin};
use super::lockout::{loggable, run_to_completion};
use crate::app::App;
use crate::expiring_cache::ExpiringCache;
use crate::http::error::ApiError;
use crate::http::serve::Peer;
use aws_lc_rs::{hmac, rand};
use axum::http::{HeaderMap, StatusCode};
use elpis_access::{Access, Permission};
use elpis_store::User;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;

/// The sign-in method in the audit log.
const METHOD: &str = "api.php";
const QUEUE_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_VERIFIED: usize = 100;
const VERIFIED_TTL_S: i64 = 300;

/// An attempt counts as a failure while it runs, so parallel requests would lock themselves out. Those of one network
/// therefore take turns.
#[derive(Default)]
struct Queues {
    hasher: RandomState,
    turns: [Arc<Mutex<()>>; 32],
}

/// The passwords that were checked recently, so that a script does not cost an Argon2 hash per request.
struct Verified {
    /// Without a random key, nothing is cached.
    key: Option<hmac::Key>,
    tags: ExpiringCache<Vec<u8>, ()>,
    /// Repeating a wrong password is no new guess. If it counted, one outdated script would lock out its whole address.
    refused: ExpiringCache<Vec<u8>, ()>,
}

impl Default for Verified {
    fn default() -> Verified {
        let key = hmac::Key::generate(hmac::HMAC_SHA256, &rand::SystemRandom::new()).ok();
        let cache = || ExpiringCache::new(MAX_VERIFIED, VERIFIED_TTL_S);
        Verified { key, tags: cache(), refused: cache() }
    }
}

impl Verified {
    /// The tag includes the stored hash, so changing the password invalidates it.
    fn tag(&self, account: Option<&User>, password: &str) -> Option<Vec<u8>> {
        self.sign(&[account?.password.expose(), password])
    }

    fn sign(&self, parts: &[&str]) -> Option<Vec<u8>> {
        Some(hmac::sign(self.key.as_ref()?, format!("{parts:?}").as_bytes()).as_ref().to_vec())
    }
}

/// Verifies a password under the lockouts of the sign-in form, and returns the user's name and access. Refuses a user for
/// whom the password alone would not open the console.
pub async fn authenticate_script(
    app: &Arc<App>,
    peer: &Peer,
    name: &str,
    password: &str,
) -> Result<(String, Access), ApiError> {
    attempt(app, peer, name, password, None).await
}

/// Counts and audits a wrong API password like a wrong password of the user, and returns its error.
pub async fn refuse_script(app: &Arc<App>, peer: &Peer, name: &str, api_password: &str) -> ApiError {
    attempt(app, peer, name, api_password, Some("Incorrect API password."))
        .await
        .err()
        .unwrap_or_else(incorrect_password)
}

async fn attempt(
    app: &Arc<App>,
    peer: &Peer,
    name: &str,
    password: &str,
    refusal: Option<&'static str>,
) -> Result<(String, Access), ApiError> {
    let (client, queues) = (Client::new(peer, &HeaderMap::new()), app.state::<Queues>());
    let queue = queues.turns[queues.hasher.hash_one(&client.network) as usize % queues.turns.len()].clone();
    let turn = tokio::time::timeout(QUEUE_TIMEOUT, queue.lock_owned()).await.map_err(|_| {
        ApiError::unavailable("too many requests are waiting for a password check; use an API token")
    })?;
    let (shared, name, password) = (app.clone(), name.to_owned(), password.to_owned());
    let work = async move {
        let (app, _turn) = (shared, turn);
        let (user, account) = identify(&app, &name).await?;
        let verified = app.state::<Verified>();
        let hash = account.as_ref().map_or("", |account| account.password.expose());
        let guess = verified.sign(&[&client.network, &name, hash, &password, refusal.unwrap_or_default()]);
        if guess.as_ref().is_some_and(|guess| verified.refused.get(guess, app.now()).is_some()) {
            app.metrics.sign_in_failed();
            return Err(incorrect_password());
        }
        let tag = verified.tag(account.as_ref(), &password);
        let is_verified = tag.as_ref().is_some_and(|tag| verified.tags.get(tag, app.now()).is_some());
        let verdict = refusal.map(Err).or(is_verified.then_some(Ok(())));
        let credentials = Credentials {
            name: &name,
            password: &password,
            user: &user,
            local_account: account.as_ref(),
            verdict,
        };
        let result = Box::pin(admit(&app, &credentials, &client)).await;
        if let Err(error) = &result {
            if let Some(guess) = guess.filter(|_| error.status == StatusCode::UNAUTHORIZED) {
                verified.refused.insert(guess, (), app.now());
            }
            Box::pin(audit::failed(&app, loggable(&user), &client.address, METHOD, error)).await;
        } else if let Some(tag) = tag {
            verified.tags.insert(tag, (), app.now());
        }
        result
    };
    run_to_completion(app, Box::pin(work)).await?
}

async fn admit(
    app: &App,
    credentials: &Credentials<'_>,
    client: &Client,
) -> Result<(String, Access), ApiError> {
    let (store, now) = (app.db.store()?, app.now());
    let known = store.known_sources(credentials.user, now).await?;
    let user = Box::pin(credentials.check(app, client, &known)).await?.user;
    Box::pin(credentials.rehash(app)).await;
    let refusal = |why: &str| ApiError::new(StatusCode::FORBIDDEN, format!("{why}; use an API token"));
    let roles = store.user_access(&user).await?;
    if roles.requires_second_factor || !store.factors(&user).await?.factors.is_empty() {
        return Err(refusal("the user needs a second factor"));
    }
    if let Some(account) = credentials.local_account
        && (origin(account.password.expose()) == PasswordOrigin::Generated
            || store.is_password_expired(&user, now).await?)
    {
        return Err(refusal("the password must be changed first"));
    }
    // From now on, failures at other addresses cannot lock the script out.
    if !known.contains(&client.network) {
        let (user, network) = (user.as_str(), client.network.as_str());
        app.db
            .write(|store, writer| async move { store.remember_source(&writer, user, network, now).await })
            .await?;
    }
    Ok((user, roles.access.without(|permission| permission == Permission::ChangeOwn)))
}
