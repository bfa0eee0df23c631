//! Starts a run, and describes the latest one.

use super::installation::Installation;
use super::report::CountCache;
use super::run::{Origin, Progress, Run};
use super::source;
use super::task::Wake;
use axum::http::StatusCode;
use elpis_api::import::{ImportState, ImportStatus, StartImportRequest};
use elpis_console_core::auth::Caller;
use elpis_console_core::http::error::ApiError;
use elpis_monitor::setting::Invalid;
use elpis_monitor::state::ImportRunState;
use elpis_store::pandora::runs::StartImport;
use elpis_store::rollback_window::WindowState;

/// Tests the source, stores it and requests a run. A form does not show the URL, so its errors name fields instead.
pub(super) async fn start(
    caller: &Caller,
    request: &StartImportRequest,
    is_from_form: bool,
) -> Result<(), ApiError> {
    let store = caller.store()?;
    if let Some(why) = update_blocker(store.rollback_window().await?, request.dry_run) {
        return Err(ApiError::new(StatusCode::CONFLICT, why));
    }
    let stored = store.import_run().await?;
    let source = source::requested(&stored.source, request)?;
    let probe = async {
        Installation::read(&mut source::open(&source, is_from_form).await?).await.map_err(Run::read_error)
    };
    let installation = Box::pin(probe).await.map_err(|error| ApiError::bad_request(error.message))?;
    if !stored.installation.is_empty() && !request.same_installation {
        let earlier: Installation = parse(&stored.installation)?;
        if !installation.continues(&earlier) {
            let text = format!(
                "this database has other agents than {} had at the last import. A cluster imports from one installation, \
                 because it recognizes objects by their IDs. Set this option only if it is the same installation",
                earlier.address
            );
            return Err(Invalid::field("same_installation", text).into());
        }
    }
    // A confirmation for a preview also applies to the import that follows it.
    let is_confirmed = request.same_installation && !stored.installation.is_empty();
    let origin = Origin {
        cluster: caller.app().link.welcome().cluster.clone(),
        is_console_user: caller.session_user().is_some() || caller.api_token().is_some(),
    };
    let progress = Progress { origin, ..Progress::default() };
    let command = StartImport {
        progress: serde_json::json!(progress).to_string(),
        source,
        installation: (!request.dry_run || is_confirmed).then(|| serde_json::json!(installation).to_string()),
        dry_run: request.dry_run,
        started_by: caller.name().to_owned(),
    };
    caller.execute(&command).await?;
    caller.app().state::<Wake>().0.notify_one();
    Ok(())
}

/// Returns why an update prevents the run. The previous version could misread what an import stores.
fn update_blocker(window: WindowState, dry_run: bool) -> Option<&'static str> {
    match window {
        WindowState::Migrating => {
            Some("cannot import until the update has migrated the database; see `elpis update`")
        }
        WindowState::Open { has_blocks: false, .. } | WindowState::Switching if !dry_run => Some(
            "cannot import during the rollback window of an update, because the previous version cannot use the imported \
             data; end the window with `elpis update finish`. A dry run is possible now",
        ),
        _ => None,
    }
}

pub(super) fn parse<T: serde::de::DeserializeOwned>(json: &str) -> Result<T, ApiError> {
    serde_json::from_str(json)
        .map_err(|error| ApiError::internal(format!("the stored state of the import is damaged: {error}")))
}

pub(super) async fn status(caller: &Caller) -> Result<ImportStatus, ApiError> {
    let store = caller.store()?;
    let run = store.import_run().await?;
    let counts = caller.app().state::<CountCache>().get(&store, &run).await?;
    let Progress { phase, done, total, warnings, reasons, .. } =
        if run.progress.is_empty() { Progress::default() } else { parse(&run.progress)? };
    Ok(ImportStatus {
        id: run.claim.run,
        state: match run.state {
            ImportRunState::Running => ImportState::Running,
            ImportRunState::Finished => ImportState::Finished,
            ImportRunState::Failed => ImportState::Failed,
            ImportRunState::Cancelled => ImportState::Cancelled,
            ImportRunState::Unknown => ImportState::None,
        },
        dry_run: run.dry_run,
        from: run.source.url,
        history_from: run.source.history_url,
        history_days: run.source.history_days,
        started_by: run.started_by,
        started_at: run.started_at,
        ended_at: run.ended_at,
        imported_at: run.imported_at,
        node: run.node,
        attempts: run.attempts,
        error: run.error,
        phase,
        done,
        total,
        warnings,
        counts,
        reasons,
    })
}
