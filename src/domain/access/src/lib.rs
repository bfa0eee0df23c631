//! The permission model: permissions, the preset roles, the access that a user's grants add up to, and the password
//! policy. Pure code.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod access;
mod common_passwords;
mod password;
mod permission;
mod preset;
mod scope;

pub use access::{Access, Grant};
pub use password::{MAX_PASSWORD_CHARS, PasswordPolicy};
pub use permission::Permission;
pub use preset::Preset;
pub use scope::{GroupId, Scope};
