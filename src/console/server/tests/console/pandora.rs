//! Moving from Pandora FMS.

mod alerts;
mod api;
mod compare;
mod dumps;
mod history;
mod inventory;
mod objects;
mod runs;
pub(crate) mod support;
mod users;
