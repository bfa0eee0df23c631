//! The history database: a second database server to which old samples and events are archived. The main
//! database holds its settings ([`crate::HistorySettings`]) and the archiving progress ([`Progress`]).

pub(crate) mod archiver;
mod blocks;
mod events;
mod numbers;
mod plan;
pub(crate) mod read;
pub(crate) mod settings;
mod setup;
mod target;
mod texts;

pub use archiver::ArchiveStats;
pub use plan::{ArchiveState, Progress};
pub(crate) use read::{HistoryClient, READ_TIMEOUT, TOTAL_TIMEOUT, query_history};
pub use setup::{
    HistoryInspection, claim_history, create_history_schema, inspect_history, set_history_retention,
};
pub(crate) use target::{HistoryTarget, history_transaction};

use crate::db::error::number;
use crate::{HistorySettings, StoreError};

/// The result of a read, and whether it may be incomplete because the history database is unreachable.
pub(crate) type PartialResult<T> = Result<(T, bool), StoreError>;

/// Converts an error from the history database into one that explains the cause and the fix. Performs no I/O.
fn explain_error(history: &HistorySettings, error: &StoreError) -> StoreError {
    let explanation = match (error, error.number()) {
        (StoreError::History(text), _) => return StoreError::History(text.clone()),
        _ if history.hold.paused && history.runs_on_nodes() => {
            "has not been restored with the main database. Wait for `elpis backup restore` to finish, or run it \
             again if it failed. If the backup does not include the history database, create an empty one \
             with `elpis history set --here --start-fresh`"
                .to_owned()
        }
        (StoreError::Conflict(text), _) if crate::db::encryption::codec::is_unreadable(history.password.expose()) => {
            format!("cannot be used: {text}")
        }
        (_, Some(1045 | 1524 | 1698)) => {
            "rejected the account: the password is wrong or the account does not exist; update the \
             stored password with `elpis history set --password-file FILE`"
                .to_owned()
        }
        (_, Some(1044 | 1049 | 1142 | 1143 | 1146 | 1227)) => format!(
            "denied the account access ({}); `elpis history test` shows the missing privileges",
            reason(error)
        ),
        (_, Some(3 | 1021 | 1030 | 1114)) => {
            format!("cannot store more data ({}); free up space on its disk", reason(error))
        }
        (_, Some(1290 | 1836)) if history.runs_on_nodes() => {
            "is not accepting writes while another node takes over; archiving will resume shortly".to_owned()
        }
        (_, Some(1290 | 1836)) => "is not accepting writes because it is read-only".to_owned(),
        (StoreError::Migrate(text), _) => format!("could not be migrated: {text}"),
        (_, Some(_)) => format!("returned an error: {}", reason(error)),
        _ => error.tls_problem().unwrap_or_else(|| {
            format!(
                "cannot be reached ({}); check that it is running and that the network connection works",
                reason(error)
            )
        }),
    };
    StoreError::History(match history.runs_on_nodes() {
        true => format!("the history database on the nodes {explanation}"),
        false => format!("the history database {}:{} {explanation}", history.host, history.port),
    })
}

/// Returns the underlying error message, without the wording that refers to the main database.
fn reason(error: &StoreError) -> String {
    match error {
        StoreError::Sql(sqlx::Error::Database(error)) => error.message().to_owned(),
        StoreError::Sql(error) => error.to_string(),
        StoreError::Timeout { seconds, .. } => format!("no response within {seconds} s"),
        error => error.to_string(),
    }
}

fn has_error_number(error: &sqlx::Error, numbers: &[u16]) -> bool {
    number(error).is_some_and(|number| numbers.contains(&number))
}
