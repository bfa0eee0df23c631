//! The history database.

pub(crate) mod api;
pub(crate) mod page;
pub(crate) mod service;

use crate::app::App;
use crate::auth::Caller;
use crate::feature::{Feature, page};
use crate::http::operation::{NO_PARAMS, ParamLocation, op, operations, query, settings};
use crate::ui::count_of;
use crate::ui::menu::{Menu, MenuEntry, SummaryFuture, Topic};
use axum::routing::{get, post};
use elpis_monitor::Permission::{Change, Read};
use elpis_monitor::setting::FieldType;
use elpis_store::{HISTORY_RETENTION_SETTINGS, HISTORY_SETTINGS};

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[page!("/settings/history", &STATUS, get(page::show))],
    forms: &[
        page!("/settings/history", &SET, post(page::submit)),
        page!("/settings/history/off", &OFF, post(page::disable)),
        page!("/settings/history/release-hold", &RELEASE_HOLD, post(page::release_hold)),
    ],
    menu: &[MenuEntry::new(Menu::Settings(Topic::Data), 20, "/settings/history", "History database")
        .with_loader(summary)],
    ..Feature::EMPTY
};

operations! {
    STATUS = op!("history status", GET "/api/v1/history", Read, api::status, NO_PARAMS,
        "Show whether the history database is reachable, and the progress of archiving samples and \
         events");
    SET = op!("history set", PATCH "/api/v1/history", Change, api::set,
        || settings(ParamLocation::Body, HISTORY_SETTINGS).chain(settings(ParamLocation::Body, HISTORY_RETENTION_SETTINGS)).chain([
            query("same_host", FieldType::Boolean, "Allow the history database to run on the same host as the main database"),
            query("anew", FieldType::Boolean, "Start fresh: samples in the previous history database are no longer shown"),
            query("take_over", FieldType::Boolean, "Take over another cluster's history database; that cluster stops writing to it")]).collect(),
        "Archive old samples and events to a history database, or change the archiving settings");
    TEST = op!("history test", POST "/api/v1/history/test", Change, api::test,
        || settings(ParamLocation::Body, HISTORY_SETTINGS).collect(),
        "Test whether a history database is usable and list any missing privileges, without changing \
         anything");
    OFF = op!("history off", DELETE "/api/v1/history", Change, api::off,
        || vec![query("forget", FieldType::Boolean, "Also remove its URL from the settings; archived samples are no longer shown")],
        "Stop archiving; samples that are already archived remain visible");
    RELEASE_HOLD = op!("history release-hold", DELETE "/api/v1/history/hold", Change, api::release_hold, NO_PARAMS,
        "Let retention delete data that was waiting to be archived when archiving stopped");
}

fn summary<'a>(caller: &'a Caller, app: &'a App) -> SummaryFuture<'a> {
    Box::pin(async move {
        let history = caller.store(app)?.history_settings().await?;
        Ok(Some(match history.enabled {
            true => format!("numeric data is archived after {}", count_of(history.days, "day")),
            false => "archive old numeric data to a separate database".to_owned(),
        }))
    })
}
