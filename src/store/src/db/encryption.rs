//! Encrypts and decrypts stored credentials.

pub(crate) mod codec;
pub(crate) mod columns;
pub(crate) mod key_cache;
pub(crate) mod keys;
pub(crate) mod modules;
pub(crate) mod placeholder;
