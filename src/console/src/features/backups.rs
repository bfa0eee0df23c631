//! Backups.

pub(crate) mod page;

use super::jobs;
use super::settings;
use crate::app::App;
use crate::auth::Caller;
use crate::feature::{Feature, page};
use crate::http::operation::Operation;
use crate::ui::menu::{Menu, MenuEntry, SummaryFuture, Topic};
use axum::routing::{get, post};
use elpis_monitor::Permission::Change;

pub(super) static FEATURE: Feature = Feature {
    pages: &[page!("/cluster/backups", &settings::SHOW, get(page::show))],
    forms: &[
        page!("/cluster/backups", &settings::SET, post(page::submit)),
        page!("/cluster/backups/now", &jobs::RUN, post(page::now)),
        page!("/cluster/backups/test", &TEST_DESTINATION, post(page::test_destination)),
    ],
    menu: &[
        MenuEntry::new(Menu::Cluster, 40, "/cluster/backups", "Backups"),
        MenuEntry::new(Menu::Settings(Topic::Data), 30, "/cluster/backups", "Backups").with_loader(summary),
    ],
    ..Feature::EMPTY
};

static TEST_DESTINATION: Operation = Operation::without_api("backup test", Change);

fn summary<'a>(caller: &'a Caller, app: &'a App) -> SummaryFuture<'a> {
    Box::pin(async move {
        Ok(Some(match caller.store(app)?.backup_settings().await?.destination {
            destination if destination.is_empty() => "not configured".to_owned(),
            destination => format!("stored in {destination}"),
        }))
    })
}
