//! The store as seen by one caller. Every read and every command on behalf of a user passes through here, so
//! this is where access is limited to the caller's scope.

pub(crate) mod sql;

use crate::db::command::CommandScope;
use crate::db::command::scope::ClusterNodes;
use crate::{
    Applied, AuditContext, CommandResult, CommitError, DynCommand, GroupTargets, Store, StoreError, Writer,
    boxed,
};
use elpis_access::{Access, Permission};
use jiff::tz::TimeZone;
use std::sync::Arc;

pub(crate) type Result<T, E = StoreError> = std::result::Result<T, E>;

pub use elpis_access::Scope;
pub(crate) use sql::{BindScope, agent_in_scope, in_scope, scoped_reads};

/// A store that is limited to a [`Scope`]. It deliberately gives no access to the underlying [`Store`].
#[derive(Clone, Debug)]
pub struct ScopedStore {
    pub(crate) store: Store,
    /// The groups that the caller may read.
    pub(crate) scope: Scope,
    /// The groups in which the caller holds the permission of the current operation.
    pub(crate) write_scope: Scope,
    /// All of the caller's permissions; `None` = the caller is no user.
    access: Option<Arc<Access>>,
    /// The user whose API token the caller presented.
    token_owner: Option<String>,
    cluster: Option<Arc<ClusterNodes>>,
}

/// Declares reads that need access to all groups. They delegate to the method of the same name on `$target`, and fail
/// with [`StoreError::Forbidden`] for any other scope.
macro_rules! reads {
    ($type:ident, |$store:ident| $target:expr; $($name:ident($($arg:ident: $arg_type:ty),*) -> $output:ty;)+) => {$(
        #[doc = concat!("Calls [`", stringify!($type), "::", stringify!($name), "`](crate::", stringify!($type), "::", stringify!($name), ") within the scope.")]
        #[$crate::boxed]
        pub async fn $name(&self, $($arg: $arg_type),*) -> $output {
            let $store = &self.store;
            match self.scope {
                $crate::Scope::All => $target.$name($($arg),*).await,
                $crate::Scope::Groups(_) => Err($crate::StoreError::needs_all_groups()),
            }
        }
    )+};
}
pub(crate) use reads;

/// Declares reads whose results reveal nothing about any group, and are therefore the same in every scope.
macro_rules! ungrouped_reads {
    ($type:ident, |$store:ident| $target:expr; $($name:ident($($arg:ident: $arg_type:ty),*) -> $output:ty;)+) => {$(
        #[doc = concat!("Calls [`", stringify!($type), "::", stringify!($name), "`](crate::", stringify!($type), "::", stringify!($name), ").")]
        #[$crate::boxed]
        pub async fn $name(&self, $($arg: $arg_type),*) -> $output {
            let $store = &self.store;
            $target.$name($($arg),*).await
        }
    )+};
}
pub(crate) use ungrouped_reads;

impl ScopedStore {
    /// Limits the reads of `store` to `scope`, and its commands to `write_scope`.
    pub fn new(store: Store, scope: Scope, write_scope: Scope) -> ScopedStore {
        ScopedStore { store, scope, write_scope, access: None, token_owner: None, cluster: None }
    }

    /// Limits `store` to a user who has `access` and performs an operation that needs `permission`. `token_owner` is
    /// the user's name if `access` is that of an API token.
    pub fn for_user(
        store: Store,
        access: Arc<Access>,
        permission: Permission,
        token_owner: Option<String>,
    ) -> ScopedStore {
        let (scope, write_scope) = (access.scope(Permission::View), access.scope(permission));
        let store = store.with_editable(access.scope(Permission::EditChecks));
        ScopedStore { store, scope, write_scope, access: Some(access), token_owner, cluster: None }
    }

    /// Returns the groups in which the caller holds a permission, whichever operation it performs.
    pub(crate) fn scope_of(&self, permission: Permission) -> Scope {
        self.access.as_ref().map_or_else(|| self.write_scope.clone(), |access| access.scope(permission))
    }

    /// Limits the nodes to which commands may pin checks.
    #[must_use]
    pub fn with_cluster(self, cluster: Arc<ClusterNodes>) -> ScopedStore {
        ScopedStore { cluster: Some(cluster), ..self }
    }

    /// Returns a store that reads only the objects to which the current operation may be applied.
    #[must_use]
    pub fn limited_to_write_scope(&self) -> ScopedStore {
        ScopedStore { scope: self.scope.intersection(&self.write_scope), ..self.clone() }
    }

    ungrouped_reads! {
        Store, |store| store;
        time_zone() -> Result<TimeZone>;
    }

    /// Executes a command within the scope.
    ///
    /// # Errors
    /// See [`Store::execute`].
    pub async fn execute<T: Send>(
        &self,
        writer: &Writer,
        context: &AuditContext,
        command: &dyn DynCommand<Output = T>,
        now: i64,
    ) -> Result<CommandResult<T>, CommitError> {
        self.command_scope(&command.targets())
            .await?
            .enter(self.store.execute(writer, context, command, now))
            .await
    }

    /// Returns what a command would change within the scope, without changing it.
    ///
    /// # Errors
    /// See [`Store::dry_run`].
    pub async fn dry_run<T: Send>(
        &self,
        writer: &Writer,
        command: &dyn DynCommand<Output = T>,
        now: i64,
    ) -> Result<Applied<T>, CommitError> {
        self.command_scope(&command.targets()).await?.enter(self.store.dry_run(writer, command, now)).await
    }

    /// Returns the scope in which a command runs, or fails if it needs all groups.
    #[boxed]
    pub(crate) async fn command_scope(&self, targets: &GroupTargets) -> Result<CommandScope, CommitError> {
        // A token's limit must not conceal what its owner would gain by a move.
        let user_access = match &self.token_owner {
            Some(owner) => {
                let owner = self.store.user_access(owner).await.map_err(CommitError::NotCommitted)?;
                Some(Arc::new(owner.access))
            }
            None => self.access.clone(),
        };
        let (view, write) = (self.scope.clone(), self.write_scope.clone());
        let managed_credentials = self.scope_of(Permission::ManageCredentials);
        let (editable_alerts, cluster) = (self.scope_of(Permission::EditAlerts), self.cluster.clone());
        let scope = CommandScope { view, write, managed_credentials, editable_alerts, user_access, cluster };
        scope.admit(targets).map_err(CommitError::NotCommitted)?;
        Ok(scope)
    }
}
