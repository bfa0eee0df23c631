//! Console features for dashboards, maps, reports and status pages.
#![forbid(unsafe_code)]
#![allow(missing_debug_implementations)] // only the console uses these types

mod dashboards;
pub mod maps;
mod report_schedules;
mod reports;
mod share_links;
mod shared_pages;
pub mod status_pages;
mod widgets;

use elpis_console_core::feature::Feature;

/// Configuration sections with equal positions keep this order.
pub static FEATURES: &[&Feature] = &[
    &reports::FEATURE,
    &dashboards::FEATURE,
    &maps::FEATURE,
    &report_schedules::FEATURE,
    &share_links::FEATURE,
    &shared_pages::FEATURE,
    &status_pages::FEATURE,
];
