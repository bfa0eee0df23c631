//! Console users and their sessions, plus small queries that only the console needs.

use crate::batch::{TxAbort, fenced};
use crate::pool::run;
use crate::statements::statements;
use crate::{CommitError, Secret, Store, StoreError, Writer};
use sqlx::mysql::MySqlConnection;

statements! {
    USER = "SELECT id_user, fullname, password, is_admin FROM tuser WHERE id_user=? AND disabled=0";
    USERS = "SELECT id_user, fullname, is_admin, last_connect FROM tuser WHERE disabled=0 ORDER BY id_user";
    HAS_ADMIN = "SELECT EXISTS (SELECT 1 FROM tuser WHERE is_admin<>0)";
    INSERT_FIRST_USER = "INSERT INTO tuser (id_user, fullname, password, is_admin, registered) \
        SELECT ?, ?, ?, 1, ? FROM DUAL WHERE NOT EXISTS (SELECT 1 FROM tuser WHERE is_admin<>0)";
    RECORD_SIGN_IN = "UPDATE tuser SET last_connect=GREATEST(last_connect, ?) WHERE id_user=?";
    OPEN_SESSION = "INSERT INTO tsession (token, id_user, created, expires, address) \
        SELECT ?, id_user, ?, ?, ? FROM tuser WHERE id_user=? AND password=? AND disabled=0 \
        ON DUPLICATE KEY UPDATE expires=VALUES(expires)";
    DELETE_EXPIRED_SESSIONS = "DELETE FROM tsession WHERE expires<? ORDER BY expires LIMIT 500";
    CLOSE_SESSION = "DELETE FROM tsession WHERE token=?";
    SESSION = "SELECT s.id_user, s.expires, u.password, u.is_admin FROM tsession s JOIN tuser u ON u.id_user=s.id_user \
        WHERE s.token=? AND s.expires>? AND u.disabled=0";
    USER_TIME_ZONE = "SELECT timezone FROM tuser WHERE id_user=?";
    FIRST_SCHEDULED = "SELECT MIN(utimestamp) FROM trun_schedule";
}

/// A user account with its password hash.
#[derive(Clone, Debug)]
pub struct User {
    /// The user name for signing in.
    pub name: String,
    /// The display name.
    pub full_name: String,
    /// The password hash: argon2id in PHC format.
    pub password: Secret,
    /// Whether the user is an administrator and may change everything.
    pub is_admin: bool,
}

/// A user session as stored in `tsession`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Session {
    /// The SHA-256 hash of the session token.
    pub token: [u8; 32],
    /// The name of the user.
    pub user: String,
    /// The creation time, in Unix seconds.
    pub created: i64,
    /// The expiry time, in Unix seconds.
    pub expires: i64,
    /// The address of the client that opened the session.
    pub address: String,
}

/// A session that has not expired.
#[derive(Clone, Debug)]
pub struct ActiveSession {
    /// The name of the user.
    pub user: String,
    /// The expiry time, in Unix seconds.
    pub expires: i64,
    /// The user's current password hash: argon2id in PHC format.
    pub password: Secret,
    /// Whether the user is an administrator and may change everything.
    pub is_admin: bool,
}

/// A user account as shown in lists, without its password hash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserRow {
    /// The user name for signing in.
    pub name: String,
    /// The display name.
    pub full_name: String,
    /// Whether the user is an administrator and may change everything.
    pub is_admin: bool,
    /// The time of the last sign-in, in Unix seconds; 0 = never.
    pub last_connect: i64,
}

/// The time zones that determine how the console shows times to a user, as IANA names; empty = not set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UserTimeZones {
    /// The zone that the user chose.
    pub user: String,
    /// The cluster's zone.
    pub cluster: String,
}

/// What a user's roles add up to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserAccess {
    /// The user's permissions; none if the user does not exist.
    pub access: elpis_access::Access,
    /// Whether one of the user's roles requires a second factor.
    pub requires_second_factor: bool,
}

impl Store {
    /// Returns what a user's roles add up to.
    pub async fn user_access(&self, name: &str) -> Result<UserAccess, StoreError> {
        use elpis_access::{Access, Preset};
        let access = match self.user(name).await? {
            Some(user) => {
                Access::of_preset(if user.is_admin { Preset::Administrator } else { Preset::Viewer })
            }
            None => Access::from_grants(&[], &[]),
        };
        Ok(UserAccess { access, requires_second_factor: false })
    }

    /// Returns the time zones that apply to a user.
    pub async fn user_time_zones(&self, name: &str) -> Result<UserTimeZones, StoreError> {
        let mut conn = self.acquire().await?;
        run!(conn, "reading a user's time zone", |c| {
            let user = sqlx::query_scalar(USER_TIME_ZONE).bind(name).fetch_optional(&mut *c).await;
            let user = crate::error::or_default_before_migration(user)?.unwrap_or_default();
            let cluster = crate::timezone::read(c).await?.iana_name().unwrap_or_default().to_owned();
            Ok(UserTimeZones { user, cluster })
        })
    }

    /// Returns the enabled users, sorted by name.
    pub async fn users(&self) -> Result<Vec<UserRow>, StoreError> {
        let mut conn = self.acquire().await?;
        let rows: Vec<(String, String, u8, i64)> =
            run!(conn, "reading users", |c| Ok(sqlx::query_as(USERS).fetch_all(&mut *c).await?))?;
        let user = |(name, full_name, admin, last_connect): (String, String, u8, i64)| UserRow {
            name,
            full_name,
            is_admin: admin != 0,
            last_connect,
        };
        Ok(rows.into_iter().map(user).collect())
    }

    /// Returns the enabled user with this name.
    pub async fn user(&self, name: &str) -> Result<Option<User>, StoreError> {
        let mut conn = self.acquire().await?;
        let row: Option<(String, String, String, u8)> = run!(conn, "reading a user", |c| {
            Ok(sqlx::query_as(USER).bind(name).fetch_optional(&mut *c).await?)
        })?;
        Ok(row.map(|(name, full_name, password, admin)| User {
            name,
            full_name,
            password: Secret::new(password),
            is_admin: admin != 0,
        }))
    }

    /// Returns whether an administrator exists who can sign in and create other users. Viewers do not count,
    /// because the CLI can create one before the console is set up.
    pub async fn has_admin(&self) -> Result<bool, StoreError> {
        let mut conn = self.acquire().await?;
        let exists: i64 = run!(conn, "checking for administrators", |c| Ok(sqlx::query_scalar(HAS_ADMIN)
            .fetch_one(&mut *c)
            .await?))?;
        Ok(exists != 0)
    }

    /// Creates the first user as an administrator. Does nothing if an administrator already exists.
    pub async fn create_first_user(&self, w: &Writer, user: &User, now: i64) -> Result<(), CommitError> {
        Ok(fenced!(self, w, "creating the first user", |c| insert_first_user(c, user, now).await)?)
    }

    /// Opens a session and deletes some expired ones. `verified_hash` is the stored hash that the password
    /// was verified against. If the hash has changed since, this fails with [`StoreError::NotFound`].
    pub async fn open_session(
        &self,
        w: &Writer,
        session: &Session,
        verified_hash: &Secret,
    ) -> Result<(), CommitError> {
        Ok(fenced!(self, w, "opening a session", |c| open_session(c, session, verified_hash).await)?)
    }

    /// Closes a session. Succeeds if the session does not exist.
    pub async fn close_session(&self, w: &Writer, token: &[u8; 32]) -> Result<(), CommitError> {
        Ok(fenced!(self, w, "closing a session", |c| close_session(c, token).await)?)
    }

    /// Returns the session with this token hash, if it is still valid at `now` and its user is enabled.
    pub async fn session(&self, token: &[u8; 32], now: i64) -> Result<Option<ActiveSession>, StoreError> {
        let mut conn = self.acquire().await?;
        let row: Option<(String, i64, String, u8)> = run!(conn, "reading a session", |c| {
            Ok(sqlx::query_as(SESSION).bind(token.as_slice()).bind(now).fetch_optional(&mut *c).await?)
        })?;
        Ok(row.map(|(user, expires, password, admin)| ActiveSession {
            user,
            expires,
            password: Secret::new(password),
            is_admin: admin != 0,
        }))
    }

    /// Returns when the first check was scheduled, in Unix seconds, or `None` if there has never been a
    /// check.
    pub async fn first_scheduled(&self) -> Result<Option<i64>, StoreError> {
        let mut conn = self.acquire().await?;
        run!(conn, "reading the schedule", |c| Ok(sqlx::query_scalar(FIRST_SCHEDULED)
            .fetch_one(&mut *c)
            .await?))
    }
}

async fn insert_first_user(c: &mut MySqlConnection, user: &User, now: i64) -> Result<(), TxAbort> {
    let query = sqlx::query(INSERT_FIRST_USER).bind(&user.name).bind(&user.full_name);
    match query.bind(user.password.expose()).bind(now).execute(&mut *c).await {
        // Another node has just created a user with the same name.
        Err(error) if crate::error::number(&error) == Some(crate::error::DUPLICATE) => Ok(()),
        other => Ok(other.map(|_| ())?),
    }
}

async fn open_session(
    c: &mut MySqlConnection,
    session: &Session,
    verified_hash: &Secret,
) -> Result<(), TxAbort> {
    sqlx::query(DELETE_EXPIRED_SESSIONS).bind(session.created).execute(&mut *c).await?;
    let opened = sqlx::query(OPEN_SESSION)
        .bind(session.token.as_slice())
        .bind(session.created)
        .bind(session.expires)
        .bind(crate::bulk::truncate(&session.address, 64).to_owned())
        .bind(&session.user)
        .bind(verified_hash.expose())
        .execute(&mut *c)
        .await?;
    if opened.rows_affected() == 0 {
        return Err(TxAbort::Error(StoreError::NotFound(format!(
            "user {} with this password",
            session.user
        ))));
    }
    sqlx::query(RECORD_SIGN_IN).bind(session.created).bind(&session.user).execute(&mut *c).await?;
    Ok(())
}

async fn close_session(c: &mut MySqlConnection, token: &[u8; 32]) -> Result<(), TxAbort> {
    sqlx::query(CLOSE_SESSION).bind(token.as_slice()).execute(&mut *c).await?;
    Ok(())
}
