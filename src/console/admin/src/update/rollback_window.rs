//! Describes the rollback window, and ends it on request.

use axum::http::StatusCode;
use elpis_api::cluster::RollbackWindow;
use elpis_console_core::app::App;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::tasks::rollback_window::{nodes, seconds_left, switch_formats};
use elpis_monitor::format::count_of;
use elpis_node_api::cluster_status::ConversionStatus;
use elpis_store::rollback_window::{BLOCKS_VERSION, ChangeWindow, FORMAT_LEVEL, FORMAT_VERSION, WindowState};
use elpis_store::secrets::OldNodeProblem;

const NOT_MIGRATED: &str = "the database schema is not up to date; with an external database, run `elpis database migrate` and \
    wait up to five minutes";
const MIGRATING: &str = "the database schema is still being updated";

/// Returns why the window cannot end.
async fn blocker(app: &App, state: WindowState) -> Result<Option<String>, ApiError> {
    if matches!(state, WindowState::Switching | WindowState::Switched) {
        return Ok(None);
    }
    let outdated = if app.link.has_external_database() { NOT_MIGRATED } else { MIGRATING };
    Ok(nodes(app)
        .await?
        .blocker()
        .or((state == WindowState::Migrating).then_some(outdated))
        .map(str::to_owned))
}

pub(super) async fn load(
    caller: &Caller,
    format_time: impl Fn(i64) -> String,
) -> Result<RollbackWindow, ApiError> {
    let state = caller.store()?.rollback_window().await?;
    let mut window = load_formats(caller, state, format_time).await?;
    // A rollback must learn that the window has ended even if the node daemon does not respond.
    let conversion =
        caller.app().node.get().await.ok().and_then(|status| status.database.as_ref()?.conversion.clone());
    if let Some(ConversionStatus { to, started, remaining }) = conversion {
        window.mariadb = Some(if started {
            format!("Converting to MariaDB {to}, one copy at a time. Remaining: {}.", remaining.join(", "))
        } else if caller.store()?.backup_settings().await?.destination.is_empty() {
            format!(
                "The conversion to MariaDB {to}, which follows the rollback window, needs a backup. Set up scheduled backups."
            )
        } else if matches!(state, WindowState::Migrating | WindowState::Open { .. }) {
            format!("After the rollback window, the database is backed up and converted to MariaDB {to}.")
        } else {
            format!(
                "The conversion to MariaDB {to} starts when all nodes are up and the job `backup` has verified a new backup."
            )
        });
    }
    Ok(window)
}

async fn load_formats(
    caller: &Caller,
    state: WindowState,
    format_time: impl Fn(i64) -> String,
) -> Result<RollbackWindow, ApiError> {
    let (store, now) = (caller.store()?, caller.now());
    let has_blocks = matches!(state, WindowState::Open { has_blocks: true, .. });
    let window = |state: &str, summary| RollbackWindow {
        state: state.to_owned(),
        summary,
        oldest_version: has_blocks.then(|| BLOCKS_VERSION.to_owned()),
        ..RollbackWindow::default()
    };
    if let Some(why) = blocker(caller.app(), state).await? {
        return Ok(window("waiting", format!("The rollback window stays open, because {why}.")));
    }
    if let WindowState::Open { started_at, .. } = state {
        let ends_at = now + seconds_left(started_at.unwrap_or(now), &store.clock(now).await?);
        let summary = format!(
            "You can roll back until {}. Samples are then stored in a smaller and safer format, which versions before \
             {FORMAT_VERSION} cannot use.",
            format_time(ends_at)
        );
        return Ok(RollbackWindow { ends_at: Some(ends_at), ..window("open", summary) });
    }
    let rows_left = if state == WindowState::Switched { Some(store.rows_to_convert().await?) } else { None };
    let (name, progress) = match rows_left {
        None => (
            "switching",
            "The sample tables are being switched. If this lasts, `elpis update finish` shows why."
                .to_owned(),
        ),
        Some(0) => ("finished", "All samples have the current format.".to_owned()),
        Some(rows) => {
            ("converting", format!("Samples are being converted: about {} left.", count_of(rows, "row")))
        }
    };
    let has_old_node = caller.app().known_level().is_some_and(|level| level < FORMAT_LEVEL);
    Ok(RollbackWindow {
        oldest_version: Some(FORMAT_VERSION.to_owned()),
        rows_left: rows_left.filter(|rows| *rows > 0),
        warning: has_old_node.then(|| OldNodeProblem::Formats.warning().to_owned()),
        ..window(name, format!("{progress} Versions before {FORMAT_VERSION} cannot use this database."))
    })
}

pub(super) async fn finish(caller: &Caller, is_confirmed: bool) -> Result<(), ApiError> {
    if !is_confirmed {
        let text = "the request was not confirmed; confirm it only if you will not roll back";
        return Err(ApiError::new(StatusCode::UNPROCESSABLE_ENTITY, text));
    }
    let state = caller.store()?.rollback_window().await?;
    if let Some(why) = blocker(caller.app(), state).await? {
        return Err(ApiError::new(StatusCode::CONFLICT, format!("cannot end the rollback window: {why}")));
    }
    caller.execute(&ChangeWindow::End).await?;
    switch_formats(caller.app()).await
}
