//! Limits SQL statements to the groups of a [`Scope`].
//!
//! A statement contains `in_scope!("a.id_group")` and is bound with `.bind_scope(self.scope())`. The method of
//! [`Store`](crate::Store) that runs it is then declared in `scoped_reads!`, which calls it on a handle that carries the
//! caller's scope. Any other handle carries [`Scope::All`].

use crate::Scope;
use sqlx::mysql::{MySql, MySqlArguments};
use sqlx::query::{Query, QueryAs, QueryScalar};

/// Expands to the SQL condition that a group column is in the scope. Bind it with [`BindScope::bind_scope`]. For
/// [`Scope::All`], the server removes the condition before it chooses a plan. Any other scope excludes 0 and NULL.
macro_rules! in_scope {
    ($column:literal) => {
        concat!("(? IS NULL OR FIND_IN_SET(", $column, ", ?)>0)")
    };
}
pub(crate) use in_scope;

/// Like `in_scope!`, for a column that holds an agent's ID in a statement that does not join `tagent`.
macro_rules! agent_in_scope {
    ($column:literal) => {
        concat!(
            "(? IS NULL OR ",
            $column,
            " IN (SELECT id_agent FROM tagent WHERE FIND_IN_SET(id_group, ?)>0))"
        )
    };
}
pub(crate) use agent_in_scope;

/// Declares reads that limit their results to the caller's scope. They call the method of the same name on `$target`,
/// where `$store` is a handle whose `Store::scope` is the caller's.
macro_rules! scoped_reads {
    ($type:ident, |$store:ident| $target:expr; $($name:ident($($arg:ident: $arg_type:ty),*) -> $output:ty;)+) => {$(
        #[doc = concat!("Calls [`", stringify!($type), "::", stringify!($name), "`](crate::", stringify!($type), "::", stringify!($name), ") within the scope.")]
        #[$crate::boxed]
        pub async fn $name(&self, $($arg: $arg_type),*) -> $output {
            let $store = &self.store.with_scope(self.scope.clone());
            $target.$name($($arg),*).await
        }
    )+};
}
pub(crate) use scoped_reads;

/// Returns the IDs of a scope's groups, separated by commas; `None` = all groups.
pub(crate) fn group_list(scope: &Scope) -> Option<String> {
    match scope {
        Scope::All => None,
        Scope::Groups(groups) => Some(groups.iter().map(u32::to_string).collect::<Vec<_>>().join(",")),
    }
}

/// A query that contains `in_scope!`.
pub(crate) trait BindScope {
    /// Binds the parameters of one `in_scope!` condition.
    #[must_use]
    fn bind_scope(self, scope: &Scope) -> Self;
}

macro_rules! impl_bind_scope {
    ($query:ident $(, $output:ident)?) => {
        impl<$($output)?> BindScope for $query<'_, MySql, $($output,)? MySqlArguments> {
            fn bind_scope(self, scope: &Scope) -> Self {
                let groups = group_list(scope);
                self.bind(groups.clone()).bind(groups)
            }
        }
    };
}
impl_bind_scope!(Query);
impl_bind_scope!(QueryAs, O);
impl_bind_scope!(QueryScalar, O);
