//! A module's events for its graphs, read from the main database and, for archived events, the history
//! database.

use crate::admin::history::{PartialResult, query_history};
use crate::db::pool::run;
use crate::db::scoped::{BindScope, in_scope};
use crate::db::statements::statements;
use crate::monitoring::events::scoped_event_text;
use crate::{SampleReader, Store, boxed};
use elpis_monitor::ModuleId;
use elpis_monitor::check::secret_names::mask_quoted;
use sqlx::FromRow;
use sqlx::mysql::{MySql, MySqlArguments, MySqlRow};
use sqlx::query::QueryAs;
use std::cmp::Reverse;

statements! {
    MODULE_EVENTS = concat!("SELECT utimestamp, id_event, event_type, severity, IF(?, e.event, ", scoped_event_text!(), ") \
        FROM tevent e WHERE id_agent_module=? \
        AND utimestamp>=? AND utimestamp<? AND ", in_scope!("id_group"), " ORDER BY utimestamp DESC, id_event DESC LIMIT ?");
}

/// An event of a module, shown as a marker on its graph.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ModuleEvent {
    /// The event time, in Unix seconds.
    pub at: i64,
    /// The event type, such as `going_unknown` or `alert_fired`.
    pub event_type: String,
    /// The severity number, as stored in `tevent`.
    pub severity: u8,
    /// The event text.
    pub text: String,
}

/// Time, event ID, type, severity and text.
type Row = (i64, u64, String, u8, String);

/// Calls [`newest_of_query`] for a statement. `binds` are its parameters before its limit.
pub(crate) async fn newest<T>(
    store: &Store,
    (sql, binds): (&'static str, &[i64]),
    from: i64,
    max_rows: u32,
    sort_key: fn(&T) -> (i64, u64),
) -> PartialResult<Vec<T>>
where
    T: for<'r> FromRow<'r, MySqlRow> + Send + Unpin,
{
    let query =
        || binds.iter().fold(sqlx::query_as::<_, T>(sql), |query, bind| query.bind(*bind)).bind(max_rows);
    newest_of_query(store, query, from, max_rows, sort_key).await
}

/// Returns the newest rows since `from` from both databases, newest first. The main database suffices if nothing in that
/// range has been archived, or if it fills the limit. If a row is in both databases, the main database's copy is used.
async fn newest_of_query<T>(
    store: &Store,
    query: impl Fn() -> QueryAs<'static, MySql, T, MySqlArguments> + Sync,
    from: i64,
    max_rows: u32,
    sort_key: fn(&T) -> (i64, u64),
) -> PartialResult<Vec<T>>
where
    T: for<'r> FromRow<'r, MySqlRow> + Send + Unpin,
{
    let mut conn = store.acquire().await?;
    let mut rows = run!(conn, "reading a module's events", |c| Ok(query().fetch_all(&mut *c).await?))?;
    drop(conn);
    let boundary = store.event_boundary().await?;
    let oldest = rows.iter().map(|row| sort_key(row).0).min();
    let is_full = rows.len() >= max_rows as usize && oldest.is_some_and(|at| at >= boundary.archived_before);
    if from >= boundary.archived_before || is_full {
        return Ok((rows, false));
    }
    let Some(archived) = query_history!(store, &boundary, |c| Ok(query().fetch_all(&mut *c).await?)) else {
        return Ok((rows, true));
    };
    rows.extend(archived);
    rows.sort_by_key(|row| Reverse(sort_key(row)));
    rows.dedup_by_key(|row| sort_key(row));
    rows.truncate(max_rows as usize);
    Ok((rows, false))
}

impl SampleReader<'_> {
    /// Returns up to `max_rows` events of a module in `[from, to)`, newest first.
    #[boxed]
    pub async fn module_events(
        &self,
        module: ModuleId,
        (from, to): (i64, i64),
        max_rows: u32,
    ) -> PartialResult<Vec<ModuleEvent>> {
        let store = self.store();
        let query = || {
            let query =
                sqlx::query_as(MODULE_EVENTS).bind(store.scope().is_all()).bind(module.0).bind(from).bind(to);
            query.bind_scope(store.scope()).bind(max_rows)
        };
        let (rows, history_unavailable) =
            newest_of_query(store, query, from, max_rows, |row: &Row| (row.0, row.1)).await?;
        let event = |(at, _, event_type, severity, text): Row| ModuleEvent {
            at,
            event_type,
            severity,
            text: mask_quoted(&text),
        };
        Ok((rows.into_iter().map(event).collect(), history_unavailable))
    }
}
