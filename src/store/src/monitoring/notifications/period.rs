//! The notifications of a period, for reports.

use super::scope::NotificationScope;
use super::{NotificationRow, parse_row};
use crate::admin::retention::purge::NOTIFICATION_RETENTION_DAYS;
use crate::db::encryption::codec::Codec;
use crate::db::pool::read;
use crate::db::statements::statements;
use crate::{Store, StoreError, boxed};
use elpis_monitor::AgentId;
use sqlx::Row;
use std::collections::BTreeMap;

macro_rules! in_period {
    () => {
        concat!(
            "WHERE m.kind<>'test' AND m.queued_ms>=? AND m.queued_ms<? AND (? OR m.id_agent IN \
            (SELECT v.id FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v)) AND ",
            is_visible!("m")
        )
    };
}

statements! {
    COUNT_BY_STATE = concat!("SELECT m.state, COUNT(*) FROM tmessage m ", in_period!(), " GROUP BY m.state");
    NEWEST = concat!(notification_select!(), in_period!(), " ORDER BY m.id DESC LIMIT ?");
}

/// The notifications that were queued in a period, without tests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeriodNotifications {
    /// The newest ones, newest first.
    pub rows: Vec<NotificationRow>,
    /// The number of all of them, by delivery state.
    pub counts: BTreeMap<String, u64>,
}

impl PeriodNotifications {
    /// The number of days after which notifications are deleted.
    pub const RETENTION_DAYS: u32 = NOTIFICATION_RETENTION_DAYS;
}

impl Store {
    /// Returns the notifications of `[from, to)` about these agents; `None` = about any.
    #[boxed]
    pub async fn period_notifications(
        &self,
        agents: Option<&[AgentId]>,
        (from, to): (i64, i64),
        limit: u32,
    ) -> Result<PeriodNotifications, StoreError> {
        let ids = serde_json::Value::from_iter(agents.unwrap_or_default().iter().map(|id| id.0)).to_string();
        read!(self, "reading the notification log", |c| {
            let scope = NotificationScope::read(c, self.scope()).await?;
            let query = |sql: &'static str| {
                let query = sqlx::query(sql).bind(from.saturating_mul(1000)).bind(to.saturating_mul(1000));
                scope.bind(query.bind(agents.is_none()).bind(ids.clone()))
            };
            let (mut found, mut codec) = (PeriodNotifications::default(), Codec::default());
            for row in query(COUNT_BY_STATE).fetch_all(&mut *c).await? {
                found.counts.insert(row.try_get(0)?, row.try_get::<i64, _>(1)?.unsigned_abs());
            }
            for row in query(NEWEST).bind(limit).fetch_all(&mut *c).await? {
                found.rows.push(scope.restrict(parse_row(c, &mut codec, &row, false).await?));
            }
            Ok(found)
        })
    }
}
