//! Server-rendered HTML pages. Each page is a function of the data loaded for it; shared components are in
//! `layout`, `list` and `form`.

mod accept;
mod account;
pub(crate) mod agents;
pub(crate) mod backups;
mod certificate;
pub(crate) mod change;
mod checks;
pub(crate) mod cluster;
pub(crate) mod done;
pub(crate) mod downtimes;
mod emergency;
pub(crate) mod events;
mod form;
pub(crate) mod jobs;
mod keep;
pub(crate) mod layout;
pub(crate) mod link;
mod list;
pub(crate) mod messages;
pub(crate) mod module;
pub(crate) mod module_alerts;
pub(crate) mod modules;
mod orders;
pub(crate) mod past;
pub(crate) mod problems;
pub(crate) mod restore;
pub(crate) mod search;
pub(crate) mod servers;
pub(crate) mod settings;
mod standing;
pub(crate) mod storage;
mod update;
mod words;

pub(crate) use layout::{Oops, View, set_theme, sign_in};
pub(crate) use words::{encoded, mark, mark_as, short, time_as, when};
