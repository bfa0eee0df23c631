//! Sign-in with an LDAP directory or Active Directory: a service account finds the user's entry, a bind as that entry
//! verifies the password, and the service account reads the user's groups.

mod account;
mod config;
mod connection;
mod diagnosis;
mod directory;
mod dn;
mod groups;
mod message;
mod result_code;

pub use config::{Config, DESTINATION_SETTINGS, SETTINGS};
pub use diagnosis::diagnose;
pub use directory::{Directory, Membership, SignIn};
pub use dn::normalize_dn;
pub use message::{Entry, Outcome, Response, decode};
