//! Commands that add, change and delete console users.

use super::{Act, Applied, Command, Touched};
use crate::batch::Stop;
use crate::error::{DUPLICATE, number};
use crate::statements::statements;
use crate::{Secret, StoreError, User};
use sqlx::mysql::MySqlConnection;

statements! {
    ADD_USER = "INSERT INTO tuser (id_user, fullname, password, is_admin, registered) VALUES (?,?,?,?,?)";
    REVIVE_USER = "UPDATE tuser SET fullname=?, password=?, is_admin=?, disabled=0, registered=? \
        WHERE id_user=? AND disabled=1";
    LOCK_USERS = "SELECT id_user, is_admin FROM tuser WHERE disabled=0 ORDER BY id_user FOR UPDATE";
    SET_ADMIN = "UPDATE tuser SET is_admin=? WHERE id_user=?";
    SET_PASSWORD = "UPDATE tuser SET password=? WHERE id_user=? AND disabled=0";
    DISABLE = "UPDATE tuser SET disabled=1, password='' WHERE id_user=?";
    END_SESSIONS = "DELETE FROM tsession WHERE id_user=? AND token<>?";
}

fn role(is_admin: bool) -> String {
    if is_admin { "admin" } else { "reader" }.to_owned()
}

/// Adds a user.
#[derive(Clone, Debug)]
pub struct AddUser(pub User);

impl Command for AddUser {
    type Done = ();
    const DOING: &'static str = "adding a user";

    fn check(&self) -> Result<(), StoreError> {
        let name = &self.0.name;
        let plain = |c: char| c.is_alphanumeric() || "._-@+".contains(c);
        if name.is_empty() || name.chars().count() > 150 || !name.chars().all(plain) {
            return Err(StoreError::Invalid(format!(
                "{name:?} is not a valid user name: use 1 to 150 letters, digits and . _ - @ +"
            )));
        }
        Ok(())
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, Stop> {
        let user = &self.0;
        let (name, admin) = (&user.name, u8::from(user.is_admin));
        let back = sqlx::query(REVIVE_USER).bind(&user.full_name).bind(user.password.expose()).bind(admin);
        if back.bind(now).bind(name).execute(&mut *c).await?.rows_affected() == 0 {
            let new = sqlx::query(ADD_USER).bind(name).bind(&user.full_name).bind(user.password.expose());
            match new.bind(admin).bind(now).execute(&mut *c).await {
                Err(error) if number(&error) == Some(DUPLICATE) => {
                    let text = format!("user {name} already exists; `elpis user set` changes the role");
                    return Err(StoreError::Taken(text).into());
                }
                done => done?,
            };
        }
        let mut line = Touched::new(Act::Added, "user", 0, name);
        line.changes.push(("role".to_owned(), String::new(), role(user.is_admin)));
        Ok(Applied::one((), line))
    }
}

/// Locks all enabled users and returns whether `name` is an administrator. Fails if the user does not exist,
/// or if `loses_admin` is set and no other administrator would remain.
async fn may_lose(c: &mut MySqlConnection, name: &str, loses_admin: bool) -> Result<bool, Stop> {
    let users: Vec<(String, u8)> = sqlx::query_as(LOCK_USERS).fetch_all(&mut *c).await?;
    let found = users.iter().find(|(user, _)| user == name);
    let (_, admin) = found.ok_or_else(|| StoreError::NotFound(format!("user {name}")))?;
    let others = users.iter().any(|(user, admin)| user != name && *admin != 0);
    if loses_admin && *admin != 0 && !others {
        let text = format!("{name} is the only administrator; add another administrator first");
        return Err(StoreError::Taken(text).into());
    }
    Ok(*admin != 0)
}

/// Sets a user's role to administrator or viewer.
#[derive(Clone, Debug)]
pub struct SetUser {
    /// User name.
    pub name: String,
    /// Whether the user may change everything; otherwise access is read-only.
    pub is_admin: bool,
}

impl Command for SetUser {
    type Done = ();
    const DOING: &'static str = "changing a user";

    async fn apply(&self, c: &mut MySqlConnection, _: i64) -> Result<Applied<()>, Stop> {
        let was = may_lose(c, &self.name, !self.is_admin).await?;
        if was == self.is_admin {
            return Ok(Applied { done: (), touched: Vec::new() });
        }
        sqlx::query(SET_ADMIN).bind(u8::from(self.is_admin)).bind(&self.name).execute(&mut *c).await?;
        let mut line = Touched::new(Act::Changed, "user", 0, &self.name);
        line.changes.push(("role".to_owned(), role(was), role(self.is_admin)));
        Ok(Applied::one((), line))
    }
}

/// Disables a user and ends all of the user's sessions.
#[derive(Clone, Debug)]
pub struct DeleteUser(pub String);

impl Command for DeleteUser {
    type Done = ();
    const DOING: &'static str = "deleting a user";

    async fn apply(&self, c: &mut MySqlConnection, _: i64) -> Result<Applied<()>, Stop> {
        may_lose(c, &self.0, true).await?;
        sqlx::query(DISABLE).bind(&self.0).execute(&mut *c).await?;
        sqlx::query(END_SESSIONS).bind(&self.0).bind([0_u8; 32].as_slice()).execute(&mut *c).await?;
        Ok(Applied::one((), Touched::new(Act::Deleted, "user", 0, &self.0)))
    }
}

/// Changes an enabled user's password and ends all sessions except one.
#[derive(Clone, Debug)]
pub struct SetPassword {
    /// User name.
    pub user: String,
    /// The argon2id password hash, in PHC format.
    pub password: Secret,
    /// Token hash of the session to keep.
    pub keep: Option<[u8; 32]>,
}

impl Command for SetPassword {
    type Done = ();
    const DOING: &'static str = "changing a password";

    async fn apply(&self, c: &mut MySqlConnection, _: i64) -> Result<Applied<()>, Stop> {
        let done =
            sqlx::query(SET_PASSWORD).bind(self.password.expose()).bind(&self.user).execute(&mut *c).await?;
        if done.rows_affected() == 0 {
            return Err(StoreError::NotFound(format!("user {}", self.user)).into());
        }
        // No token hashes to all zeros, so the default keeps no session.
        let keep = self.keep.unwrap_or([0; 32]);
        sqlx::query(END_SESSIONS).bind(&self.user).bind(keep.as_slice()).execute(&mut *c).await?;
        let mut line = Touched::new(Act::Changed, "user", 0, &self.user);
        line.changes.push(("password".to_owned(), String::new(), String::new()));
        Ok(Applied::one((), line))
    }
}
