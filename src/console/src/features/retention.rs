//! Data retention and manual purges.

pub(crate) mod api;
pub(crate) mod page;
pub(crate) mod service;

use crate::app::App;
use crate::auth::Caller;
use crate::feature::{Feature, page};
use crate::http::operation::{NO_PARAMS, body, op, operations, required_body};
use crate::ui::count_of;
use crate::ui::menu::{Menu, MenuEntry, SummaryFuture, Topic};
use axum::routing::{get, post};
use elpis_monitor::Permission::{Change, Read};
use elpis_monitor::setting::FieldType;

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[
        page!("/settings/retention", &SHOW, get(page::show)),
        page!("/cluster/retention", &SHOW, get(page::show)),
    ],
    forms: &[
        page!("/settings/retention", &SET, post(page::submit)),
        page!("/settings/purge", &PURGE, post(page::submit_purge)),
        page!("/cluster/retention", &SET, post(page::submit)),
    ],
    menu: &[MenuEntry::new(Menu::Settings(Topic::Data), 10, "/settings/retention", "Retention")
        .with_loader(summary)],
    ..Feature::EMPTY
};

operations! {
    SHOW = op!("database keep show", GET "/api/v1/retention", Read, api::show, NO_PARAMS, "Show the data retention periods, in days");
    SET = op!("database keep", POST "/api/v1/retention", Change, api::set,
        || vec![body("samples", FieldType::Duration, "Retention of numeric samples; 0 = forever"), body("texts", FieldType::Duration, "Retention of text samples; 0 = forever"),
            body("events", FieldType::Duration, "Retention of events; 0 = forever"),
            body("compact_after", FieldType::Duration, "Age after which numeric samples are downsampled; 0 = never"),
            body("compact_step", FieldType::Duration, "Downsampling interval, in hours; each interval keeps its minimum, maximum and average")],
        "Set the data retention periods, in days");
    PURGE = op!("database purge", POST "/api/v1/database/purge", Change, api::purge,
        || vec![body("agent", FieldType::Text, "Select by agent: its name, or an ID such as id:12"), body("group", FieldType::Text, "Select the agents in this group"),
            body("type", FieldType::Text, "Select modules of this type, such as remote_icmp"),
            required_body("older_than", FieldType::Duration, "Minimum age of the data to delete, in days or as a duration such as 2 weeks"), body("dry_run", FieldType::Boolean, "Count the data that would be deleted without deleting it")],
        "Delete old samples and events of the selected modules, in small batches");
}

fn summary<'a>(caller: &'a Caller, app: &'a App) -> SummaryFuture<'a> {
    Box::pin(async move {
        let retention = caller.store(app)?.retention().await?;
        let days = |n: u32| if n == 0 { "forever".to_owned() } else { count_of(n, "day") };
        let [samples, texts, events] = [retention.samples, retention.texts, retention.events].map(days);
        Ok(Some(format!("numeric data {samples}, text data {texts}, events {events}")))
    })
}
