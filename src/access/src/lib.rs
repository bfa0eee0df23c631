//! The permission model: permissions, the preset roles, and the access that a user's grants add up to. Pure code.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod access;
mod permission;
mod preset;
mod scope;

pub use access::{Access, Grant};
pub use permission::Permission;
pub use preset::Preset;
pub use scope::{GroupId, Scope};
