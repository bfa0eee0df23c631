//! Server-rendered HTML pages. Each page is a function of the data loaded for it; shared components are in
//! `layout`, `list` and `form`.

mod account;
pub(crate) mod ack_link;
pub(crate) mod agents;
pub(crate) mod backups;
mod certificate;
mod checks;
pub(crate) mod cluster;
mod cluster_admin;
pub(crate) mod downtimes;
pub(crate) mod edit;
mod emergency;
pub(crate) mod events;
pub(crate) mod flash;
mod form;
mod format;
pub(crate) mod jobs;
mod join;
pub(crate) mod layout;
mod list;
pub(crate) mod module;
pub(crate) mod module_alerts;
pub(crate) mod module_graph;
pub(crate) mod modules;
pub(crate) mod notifications;
mod overview;
pub(crate) mod problems;
pub(crate) mod restore;
mod retention;
pub(crate) mod search;
pub(crate) mod servers;
pub(crate) mod settings;
pub(crate) mod storage;
mod update;

pub(crate) use format::{badge, ellipsize, format_utc, labelled_badge, relative_time, url_encode};
pub(crate) use layout::{ErrorPage, View, set_theme, sign_in};
