//! Lists the SQL statements, so that tests can prepare each one against a migrated database.

use crate::DbRole;
use crate::db::bulk::Bulk;
use crate::registry::entities;
use std::collections::BTreeSet;

/// Returns every statement that one of the roles executes.
pub(super) fn for_roles(roles: &[DbRole]) -> Vec<String> {
    let all = entities().flat_map(|entity| roles.iter().copied().flat_map(entity.statements));
    all.collect::<BTreeSet<_>>().into_iter().collect()
}

/// An item of `by_role!`.
pub(crate) trait SqlTexts {
    fn texts(&self) -> Vec<String>;
}

impl SqlTexts for &str {
    fn texts(&self) -> Vec<String> {
        vec![(*self).to_owned()]
    }
}

impl SqlTexts for &[&str] {
    fn texts(&self) -> Vec<String> {
        self.iter().flat_map(SqlTexts::texts).collect()
    }
}

impl SqlTexts for String {
    fn texts(&self) -> Vec<String> {
        vec![self.clone()]
    }
}

impl SqlTexts for Vec<String> {
    fn texts(&self) -> Vec<String> {
        self.clone()
    }
}

impl SqlTexts for Bulk {
    fn texts(&self) -> Vec<String> {
        vec![self.sql(2)]
    }
}
