//! The policy that decides whether uploads to collections need a second user's approval.

use super::lock;
use crate::db::pool::read;
use crate::db::schema_state::or_default_before_migration;
use crate::db::scoped::reads;
use crate::db::statements::statements;
use crate::db::transaction::TxAbort;
use crate::{Applied, AuditAction, AuditChange, Command, ScopedStore, Store, StoreError, boxed};
use async_trait::async_trait;
use elpis_monitor::normalize_name;
use sqlx::mysql::MySqlConnection;

statements! {
    POLICY = "SELECT approval_required, disable_requested_by FROM tcollection_policy WHERE id=1";
    SET_POLICY = "UPDATE tcollection_policy SET approval_required=?, disable_requested_by=? WHERE id=1";
}

/// Whether uploads need a second user's approval.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ApprovalPolicy {
    /// Whether they do.
    pub is_required: bool,
    /// The user who has asked to switch approval off, which another user must confirm; empty = nobody.
    pub disable_requested_by: String,
}

impl ApprovalPolicy {
    pub(super) fn from_row((required, disable_requested_by): (u8, String)) -> ApprovalPolicy {
        ApprovalPolicy { is_required: required != 0, disable_requested_by }
    }

    /// Returns whether `user` may approve a file that `uploader` has uploaded.
    pub(super) fn allows_approval(&self, uploader: &str, user: &str) -> bool {
        !self.is_required || !is_same_user(uploader, user)
    }

    /// Returns the policy after `user` has asked to switch approval on or off.
    fn after_request(&self, is_required: bool, user: &str) -> ApprovalPolicy {
        let requester = &self.disable_requested_by;
        let is_confirmed = !requester.is_empty() && !is_same_user(requester, user);
        match !is_required && self.is_required && !is_confirmed {
            true => ApprovalPolicy { is_required: true, disable_requested_by: user.to_owned() },
            false => ApprovalPolicy { is_required, disable_requested_by: String::new() },
        }
    }

    fn describe(&self) -> String {
        match (self.is_required, self.disable_requested_by.as_str()) {
            (false, _) => "off".to_owned(),
            (true, "") => "on".to_owned(),
            (true, user) => format!("on; {user} has asked to switch it off"),
        }
    }
}

fn is_same_user(one: &str, other: &str) -> bool {
    normalize_name(one) == normalize_name(other)
}

/// Switches approval by a second user on, or asks to switch it off, which takes two users. Returns the new policy.
#[derive(Clone, Debug)]
pub struct SetCollectionApproval {
    /// Whether approval should be required.
    pub is_required: bool,
    /// The name of the user.
    pub user: String,
}

#[async_trait]
impl Command for SetCollectionApproval {
    type Output = ApprovalPolicy;
    const DESCRIPTION: &'static str = "changing the approval of collections";

    async fn apply(&self, c: &mut MySqlConnection, _: i64) -> Result<Applied<ApprovalPolicy>, TxAbort> {
        let before = lock(c).await?;
        let after = before.after_request(self.is_required, &self.user);
        if after == before {
            return Ok(Applied { output: after, affected: Vec::new() });
        }
        sqlx::query(SET_POLICY).bind(after.is_required).bind(&after.disable_requested_by).execute(c).await?;
        let changes = vec![("approval".to_owned(), before.describe(), after.describe())];
        let change = AuditChange::new(AuditAction::Changed, "settings", 0, "collections");
        Ok(Applied::single(after, AuditChange { changes, ..change }))
    }
}

impl Store {
    /// Returns whether uploads need a second user's approval.
    #[boxed]
    pub async fn collection_policy(&self) -> Result<ApprovalPolicy, StoreError> {
        read!(self, "reading the approval of collections", |c| {
            let row = or_default_before_migration(sqlx::query_as(POLICY).fetch_optional(c).await)?;
            Ok(row.map(ApprovalPolicy::from_row).unwrap_or_default())
        })
    }
}

impl ScopedStore {
    reads! {
        Store, |store| store;
        collection_policy() -> Result<ApprovalPolicy, StoreError>;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn switching_approval_off_takes_two_users() {
        let on = ApprovalPolicy::default().after_request(true, "kim");
        let requested = on.after_request(false, "kim");
        assert!(requested.is_required && requested.after_request(false, "Kim").is_required);
        assert_eq!(requested.after_request(false, "robin"), ApprovalPolicy::default());
        assert_eq!(requested.after_request(true, "robin"), on);
    }
}
