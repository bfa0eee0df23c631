//! Components that all server-rendered pages share: layout, menus, forms, lists and formatting.

pub(crate) mod agent_tabs;
pub(crate) mod assets;
pub(crate) mod bulk_edit;
pub(crate) mod delay;
pub(crate) mod deletion_dialog;
pub(crate) mod dismiss;
pub(crate) mod edit;
pub(crate) mod error_page;
pub(crate) mod flash;
pub(crate) mod form;
pub(crate) mod format;
pub(crate) mod layout;
pub(crate) mod list;
pub(crate) mod menu;
pub(crate) mod outage;
pub(crate) mod report_table;
pub(crate) mod sign_in;
pub(crate) mod sparkline;
pub(crate) mod time;
pub(crate) mod upload;
pub(crate) mod wall;

pub(crate) use elpis_api::url_encode;
pub(crate) use format::{badge, count_of, ellipsize, format_utc, labelled_badge};
pub(crate) use layout::{ErrorPage, View, set_theme};
