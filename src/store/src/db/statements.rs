//! Declares SQL statements, and lists them for the tests that prepare each one.

/// Defines SQL constants, and a `STATEMENTS` list of all those in the file.
macro_rules! statements {
    ($($(#[$doc:meta])* $name:ident = $sql:expr;)*) => {
        $($(#[$doc])* pub(crate) const $name: &str = $sql;)*
        #[cfg(feature = "testdb")]
        pub(crate) const STATEMENTS: &[&str] = &[$($name),*];
    };
}

/// Returns the statements that a role executes.
pub(crate) type ByRole = fn(crate::DbRole) -> Vec<String>;

/// Creates a [`ByRole`] from entries such as `Worker | Console: STATEMENTS, read::LIST;`. An item is a statement, a
/// bulk statement, or a list of statements. Only test builds evaluate the items.
macro_rules! by_role {
    ($($($role:ident)|+: $($item:expr),+;)*) => {
        |_role| {
            let lists: &[Vec<String>] = &[$(
                #[cfg(feature = "testdb")]
                match _role {
                    $($crate::DbRole::$role)|+ => [$($crate::testdb::SqlTexts::texts(&$item)),+].concat(),
                    #[allow(unreachable_patterns)] // the entry may name every role
                    _ => Vec::new(),
                }
            ),*];
            lists.concat()
        }
    };
}

pub(crate) use {by_role, statements};
