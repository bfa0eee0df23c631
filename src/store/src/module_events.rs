//! A module's events for its graphs, read from the main database and, for archived events, the history
//! database.

use crate::history::{Found, old};
use crate::pool::run;
use crate::statements::statements;
use crate::{SampleReader, Store, StoreError};
use elpis_monitor::ModuleId;
use sqlx::FromRow;
use sqlx::mysql::MySqlRow;
use std::cmp::Reverse;

statements! {
    STATE_EVENTS = "SELECT utimestamp, id_event, event_type FROM tevent WHERE id_agent_module=? AND utimestamp<? \
        AND event_type LIKE 'going\\_%' ORDER BY id_event DESC LIMIT ?";
    HAPPENED = "SELECT utimestamp, id_event, event_type, severity, event FROM tevent WHERE id_agent_module=? \
        AND utimestamp>=? AND utimestamp<? ORDER BY utimestamp DESC, id_event DESC LIMIT ?";
}

/// An event of a module, shown as a marker on its graph.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Happened {
    /// The event time, in Unix seconds.
    pub at: i64,
    /// The event type, such as `going_unknown` or `alert_fired`.
    pub event_type: String,
    /// The severity number, as stored in `tevent`.
    pub severity: u8,
    /// The event text.
    pub text: String,
}

/// A query row. In both row types, the time and the event id come first.
type StateRow = (i64, u64, String);
type Row = (i64, u64, String, u8, String);

/// Returns the newest rows since `from` from both databases, newest first. `binds` are the statement's
/// parameters before its limit. The main database suffices if nothing in that range has been archived, or if
/// it fills the limit. If a row is in both databases, the main database's copy is used.
async fn newest<T>(
    store: &Store,
    (sql, binds): (&'static str, &[i64]),
    from: i64,
    most: u32,
    place: fn(&T) -> (i64, u64),
) -> Found<Vec<T>>
where
    T: for<'r> FromRow<'r, MySqlRow> + Send + Unpin,
{
    let query = || binds.iter().fold(sqlx::query_as::<_, T>(sql), |query, bind| query.bind(*bind)).bind(most);
    let mut conn = store.acquire().await?;
    let mut rows = run!(conn, "reading a module's events", |c| Ok(query().fetch_all(&mut *c).await?))?;
    drop(conn);
    let seam = store.seam_of_events().await?;
    let oldest = rows.iter().map(|row| place(row).0).min();
    let is_full = rows.len() >= most as usize && oldest.is_some_and(|at| at >= seam.moved);
    if from >= seam.moved || is_full {
        return Ok((rows, false));
    }
    let Some(there) = old!(store, &seam, |c| Ok(query().fetch_all(&mut *c).await?)) else {
        return Ok((rows, true));
    };
    rows.extend(there);
    rows.sort_by_key(|row| Reverse(place(row)));
    rows.dedup_by_key(|row| place(row));
    rows.truncate(most as usize);
    Ok((rows, false))
}

impl Store {
    /// Returns the time and type of a module's latest state events before `to`, in ascending order.
    pub async fn state_events(
        &self,
        module: ModuleId,
        to: i64,
        most: u32,
    ) -> Result<Vec<(i64, String)>, StoreError> {
        Ok(self.states_in(module, (0, to), most).await?.0)
    }

    /// Like [`Store::state_events`] for a time range. The events before the range determine its initial
    /// state. The last state event before the archive boundary stays in the main database, so a range after
    /// the boundary does not need the history database.
    pub(crate) async fn states_in(
        &self,
        module: ModuleId,
        (from, to): (i64, i64),
        most: u32,
    ) -> Found<Vec<(i64, String)>> {
        let binds = [module.0.into(), to];
        let (rows, away) =
            newest(self, (STATE_EVENTS, &binds), from, most, |row: &StateRow| (row.0, row.1)).await?;
        Ok((rows.into_iter().rev().map(|(at, _, event_type)| (at, event_type)).collect(), away))
    }
}

impl SampleReader<'_> {
    /// Returns up to `max_rows` events of a module in `[from, to)`, newest first.
    pub async fn happened(
        &self,
        module: ModuleId,
        (from, to): (i64, i64),
        most: u32,
    ) -> Found<Vec<Happened>> {
        let binds = [module.0.into(), from, to];
        let (rows, away) =
            newest(self.store(), (HAPPENED, &binds), from, most, |row: &Row| (row.0, row.1)).await?;
        let event = |(at, _, event_type, severity, text)| Happened { at, event_type, severity, text };
        Ok((rows.into_iter().map(event).collect(), away))
    }
}
