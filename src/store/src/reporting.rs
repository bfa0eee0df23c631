//! Dashboards, maps and reports.

pub mod dashboards;
pub mod maps;
pub mod report_schedules;
pub mod reports;
pub mod share_links;
pub mod widgets;
