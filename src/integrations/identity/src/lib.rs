//! Authentication protocols: directories, single sign-on and second factors. This crate has no access to the
//! database; the console supplies the settings and stores the results.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

pub mod client_certificate;
mod external;
pub mod ldap;
pub mod oidc;
pub mod passkey;
pub mod proxy_header;
pub mod recovery_codes;
pub mod saml;
mod setting;
pub mod sso;
pub mod totp;

pub use external::{ExternalIdentity, IdentityError, TestStep};
pub use setting::{ProviderSetting, SECRET_SETTING};
