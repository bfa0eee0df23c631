//! The task that keeps the snapshot current. It runs on every node, with or without visitors.

use super::measure::{self, source_key};
use super::publisher::{PAGES_FILE, Publisher, STATES_FILE, edition, write_file};
use super::snapshot::{Level, Logo, Page, Snapshot, States};
use elpis_console_core::app::App;
use elpis_console_core::auth::SystemDb;
use elpis_console_core::http::error::ApiError;
use elpis_store::status_pages::StatusPage;
use elpis_store::{Scope, ScopedStore};
use elpis_tasks::Next;
use std::time::Duration;

/// Interval at which the states are read while a page exists.
const INTERVAL: Duration = Duration::from_secs(10);
/// Shortest interval while the configuration keeps changing.
const MIN_INTERVAL: Duration = Duration::from_secs(2);
/// States are written to disk when a level changes, and otherwise after this many seconds.
const SAVE_INTERVAL_S: u64 = 60;
/// Limits the disk writes of many pages. A source takes about 2.5 kB.
const SAVED_SOURCES_PER_S: usize = 10;

pub(super) async fn run(app: &App, db: &SystemDb) {
    let publisher = app.state::<Publisher>();
    publisher.restore(app).await;
    let store = ScopedStore::new(db.store.clone(), Scope::All, Scope::of([]));
    let mut snapshot = edition(app).map(|edition| edition.snapshot.clone()).unwrap_or_default();
    let (mut saved, mut changes) = (snapshot.clone(), publisher.changes.subscribe());
    let mut task = app.tasks.start("update the status pages", MIN_INTERVAL);
    loop {
        let included = *changes.borrow_and_update();
        let refreshed = Box::pin(refresh(app, &store, &mut snapshot)).await;
        let result = refreshed.and(save(app, &snapshot, &mut saved).await);
        publisher.published_changes.send_replace(included);
        tokio::select! {
            () = task.finish_step(result.map(|()| Next::OnChange)) => {}
            () = tokio::time::sleep(INTERVAL), if !snapshot.pages.is_empty() => {}
            _ = changes.changed() => {}
        }
    }
}

/// Deletions and incident updates are published even if the states cannot be measured.
async fn refresh(app: &App, store: &ScopedStore, snapshot: &mut Snapshot) -> Result<(), ApiError> {
    let stored = store.status_pages().await?;
    snapshot.pages = public_parts(store, &stored, &snapshot.pages).await?;
    // While monitoring is interrupted, the database has old states, which must not get a new time.
    let is_monitoring = app.db.can_write() && app.health.fault().is_none();
    let mut result = Ok(());
    if stored.is_empty() {
        snapshot.states = States::default();
    } else if is_monitoring {
        result = Box::pin(measure::update(store, &stored, &mut snapshot.states, app.now())).await;
    }
    app.state::<Publisher>().publish(snapshot.clone());
    result
}

async fn public_parts(
    store: &ScopedStore,
    stored: &[StatusPage],
    previous: &[Page],
) -> Result<Vec<Page>, ApiError> {
    let updates = if stored.is_empty() { Vec::new() } else { store.status_page_updates(None).await? };
    let mut pages = Vec::new();
    for page in stored {
        let mut logo = previous
            .iter()
            .filter_map(|one| one.logo.as_ref())
            .find(|logo| logo.sha256 == page.logo)
            .cloned();
        if logo.is_none() && !page.logo.is_empty() {
            let uploaded = store.status_page_logo(page.id).await?;
            logo = uploaded.map(|(media_type, content)| Logo {
                sha256: page.logo.clone(),
                media_type,
                content: content.into(),
            });
        }
        pages.push(Page {
            name: page.name.clone(),
            title: page.title.clone(),
            description: page.description.clone(),
            language: page.language.clone(),
            shows_downtimes: page.shows_downtimes,
            is_on_listener: page.is_on_listener,
            logo,
            components: page.components.iter().map(|one| (one.name.clone(), source_key(one))).collect(),
            updates: updates.iter().filter(|update| update.page == page.id).cloned().collect(),
        });
    }
    Ok(pages)
}

fn levels(states: &States) -> Vec<(&String, Level)> {
    states.sources.iter().map(|(key, source)| (key, source.level)).collect()
}

fn is_save_due(states: &States, saved: &States) -> bool {
    let age_s = states.measured_at.abs_diff(saved.measured_at);
    age_s >= (states.sources.len() / SAVED_SOURCES_PER_S) as u64
        && (age_s >= SAVE_INTERVAL_S || levels(states) != levels(saved))
}

async fn save(app: &App, snapshot: &Snapshot, saved: &mut Snapshot) -> Result<(), ApiError> {
    let Snapshot { pages, states } = snapshot;
    if *pages != saved.pages {
        write_file(app, PAGES_FILE, pages).await?;
        saved.pages.clone_from(pages);
    }
    if is_save_due(states, &saved.states) {
        write_file(app, STATES_FILE, states).await?;
        saved.states.clone_from(states);
    }
    Ok(())
}
