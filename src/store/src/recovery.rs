//! Commands that span all areas, after a restore or the loss of a key.

pub(crate) mod discard_secrets;
pub(crate) mod restore;
