//! Read access to the history database for samples and events: the archiving progress, and connections with
//! short timeouts so that readers are not blocked.
//!
//! Readers query the main database first. A row that has been deleted there was archived long before, so a
//! subsequent query to the history database completes the result.

use super::plan::{Course, Progress};
use super::told;
use crate::agent_info::is_older;
use crate::pool::{Conn, run};
use crate::statements::statements;
use crate::{History, Store, StoreError};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, Semaphore};
use tokio::time::{Instant, timeout};

/// Timeout for connecting to the history database.
const CONNECT: Duration = Duration::from_secs(2);
/// Timeout for the next rows of a result.
pub(crate) const ANSWER: Duration = Duration::from_secs(3);
/// Timeout for a whole result. It is well below the timeout of the main database, which is read at the same
/// time.
pub(crate) const TOTAL: Duration = Duration::from_secs(6);
/// How long the history database is skipped after it failed to respond.
const PAUSE: Duration = Duration::from_secs(10);
/// How long the settings are cached. This is safe because nothing is deleted from the main database in the
/// first hour after a history database is set up.
const KNOWN: Duration = Duration::from_secs(10);
const CONNECTIONS: u16 = 4;

statements! {
    HOW_FAR = "SELECT value FROM tjob_memory WHERE name='history'";
    HOST = "SELECT @@hostname";
}

/// `query_history!(store, &boundary, |c| work)` queries the history database with a timeout of a few seconds.
/// `None` = it is unreachable.
macro_rules! old {
    ($store:expr, $seam:expr, |$c:ident| $body:expr) => {
        match $store.old_side($seam).await {
            None => None,
            Some(mut conn) => {
                let ask = async { crate::pool::run!(conn, "reading archived samples", |$c| $body) };
                let seconds = crate::history::ANSWER.as_secs();
                let late = crate::StoreError::Timeout { seconds, doing: "reading archived samples" };
                match tokio::time::timeout(crate::history::ANSWER, ask).await.unwrap_or(Err(late)) {
                    Ok(found) => Some(found),
                    Err(error) => {
                        $store.old_side_is_away($seam, &error).await;
                        None
                    }
                }
            }
        }
    };
}
pub(crate) use old;

/// A process's cached settings and connections for the history database.
pub(crate) struct Side {
    settings: Mutex<Option<(Instant, History)>>,
    /// Locked while a task connects, so that other tasks wait for the same attempt.
    way: Mutex<Way>,
    /// One permit for each connection. Waiting for a permit means that other readers are busy, not that the
    /// server is unreachable.
    places: Arc<Semaphore>,
}

impl Default for Side {
    fn default() -> Side {
        let places = Arc::new(Semaphore::new(CONNECTIONS.into()));
        Side { settings: Mutex::default(), way: Mutex::default(), places }
    }
}

#[derive(Default)]
struct Way {
    store: Option<(History, Store)>,
    /// After a failure, readers skip the history database until this time.
    away_until: Option<Instant>,
}

/// The current boundary between the main database and the history database.
#[derive(Clone, Debug, Default)]
pub(crate) struct Seam {
    /// Data older than this time may exist only in the history database; 0 = there is no such data.
    pub(crate) moved: i64,
    history: Option<History>,
}

impl Store {
    /// Returns the archiving progress for this history database. It is empty if the schema predates
    /// archiving.
    pub async fn history_progress(&self, history: &History) -> Result<Progress, StoreError> {
        let mut conn = self.acquire().await?;
        let memory: Option<String> = run!(conn, "reading the archiving progress", |c| {
            match sqlx::query_scalar(HOW_FAR).fetch_optional(&mut *c).await {
                Err(error) if is_older(&error) => Ok(None),
                memory => Ok(memory?),
            }
        })?;
        let read = |memory: String| {
            serde_json::from_str(&memory).unwrap_or_else(|error| {
                tracing::warn!(%error, "cannot parse the archiving progress; archived samples and events are not shown");
                Progress::default()
            })
        };
        let progress = memory.filter(|memory| !memory.is_empty()).map(read).unwrap_or_default();
        Ok(if progress.id == history.id { progress } else { Progress::default() })
    }

    /// Returns the host name that the main database's server reports.
    pub async fn host_name(&self) -> Result<String, StoreError> {
        let mut conn = self.acquire().await?;
        run!(conn, "reading the server's host name", |c| Ok(sqlx::query_scalar(HOST)
            .fetch_one(&mut *c)
            .await?))
    }

    /// Returns the archive boundary for text or numeric samples.
    pub(crate) async fn seam(&self, texts: bool) -> Result<Seam, StoreError> {
        self.seam_of(|progress| progress.of_kind(texts), |history| !texts || history.text_days > 0).await
    }

    /// Returns the archive boundary for events.
    pub(crate) async fn seam_of_events(&self) -> Result<Seam, StoreError> {
        self.seam_of(|progress| &progress.events, |history| history.event_days > 0).await
    }

    async fn seam_of(
        &self,
        course: impl Fn(&Progress) -> &Course + Send,
        moves: impl Fn(&History) -> bool + Send,
    ) -> Result<Seam, StoreError> {
        let mut held = self.0.history.settings.lock().await;
        let known = held.as_ref().filter(|(since, _)| since.elapsed() < KNOWN);
        let history = match known {
            Some((_, history)) => history.clone(),
            None => {
                let history = self.history_settings().await?;
                *held = Some((Instant::now(), history.clone()));
                history
            }
        };
        drop(held);
        if !history.is_named() {
            return Ok(Seam::default());
        }
        let progress = self.history_progress(&history).await?;
        let course = course(&progress);
        // Once archiving has stopped, the main database's retention deletes rows that exist in both
        // databases.
        let moves = history.enabled && moves(&history);
        let moved = if moves { course.moved } else { course.moved.max(course.copied) };
        Ok(Seam { moved, history: Some(history) })
    }

    /// Returns a connection to the history database; `None` = it is unreachable or has too many concurrent
    /// readers.
    pub(crate) async fn old_side(&self, seam: &Seam) -> Option<Conn> {
        let history = seam.history.as_ref()?;
        let store = self.way_there(history).await?;
        let places = self.0.history.places.clone();
        let Ok(Ok(place)) = timeout(CONNECT, places.acquire_owned()).await else {
            tracing::info!(
                "too many concurrent reads of the history database; some archived data is not shown"
            );
            return None;
        };
        let late = StoreError::Timeout { seconds: CONNECT.as_secs(), doing: "reading archived samples" };
        match timeout(CONNECT, store.acquire()).await.unwrap_or(Err(late)) {
            Ok(mut conn) => {
                conn.place = Some(place);
                Some(conn)
            }
            Err(error) => {
                self.old_side_is_away(seam, &error).await;
                None
            }
        }
    }

    /// Returns the history database's connection pool, which the first caller creates; `None` = the database
    /// recently failed to respond.
    async fn way_there(&self, history: &History) -> Option<Store> {
        let mut held = self.0.history.way.lock().await;
        if held.away_until.is_some_and(|until| Instant::now() < until) {
            return None;
        }
        if let Some((of, store)) = &held.store
            && of == history
        {
            return Some(store.clone());
        }
        let endpoint = history.endpoint();
        let reach = Box::pin(Store::connect(&endpoint, CONNECTIONS.into(), Arc::new(|| Some(1))));
        let late = StoreError::Timeout { seconds: CONNECT.as_secs(), doing: "reading archived samples" };
        match timeout(CONNECT, reach).await.unwrap_or(Err(late)) {
            Ok(store) => {
                (held.store, held.away_until) = (Some((history.clone(), store.clone())), None);
                Some(store)
            }
            Err(error) => {
                tracing::warn!(error = %told(history, &error), "archived samples and events are not shown");
                (held.store, held.away_until) = (None, Some(Instant::now() + PAUSE));
                None
            }
        }
    }

    /// Marks the history database as unreachable after a failed read, so that readers skip it for a while.
    pub(crate) async fn old_side_is_away(&self, seam: &Seam, error: &StoreError) {
        if let Some(history) = &seam.history {
            tracing::warn!(error = %told(history, error), "archived samples and events are not shown");
        }
        let mut held = self.0.history.way.lock().await;
        (held.store, held.away_until) = (None, Some(Instant::now() + PAUSE));
    }
}
