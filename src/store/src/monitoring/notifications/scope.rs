//! Limits the notification log to a scope. A notification is visible if its agent and its channel are, and a test
//! notification if its channel has an owner in the scope.

use super::NotificationRow;
use crate::db::scoped::sql::group_list;
use crate::monitoring::alerts::outbox::{CHANNELS, read_channels};
use crate::{HIDDEN_VALUE, Scope};
use sqlx::mysql::{MySql, MySqlArguments, MySqlConnection};
use sqlx::query::Query;
use std::collections::BTreeSet;

/// The parameters of `is_visible!`. The default is all groups.
#[derive(Default)]
pub(crate) struct NotificationScope {
    /// Group IDs, separated by commas; `None` = all groups.
    pub(super) groups: Option<String>,
    visible_channels: BTreeSet<u32>,
    owned_channels: String,
    owned_names: BTreeSet<String>,
}

impl NotificationScope {
    pub(crate) async fn read(
        c: &mut MySqlConnection,
        scope: &Scope,
    ) -> Result<NotificationScope, sqlx::Error> {
        if scope.is_all() {
            return Ok(NotificationScope::default());
        }
        let channels = read_channels(c, CHANNELS).await?;
        let visible = channels.iter().filter(|channel| channel.is_available_in(scope));
        let owned = || channels.iter().filter(|channel| scope.contains(channel.owner.id));
        Ok(NotificationScope {
            groups: group_list(scope),
            visible_channels: visible.map(|channel| channel.id).collect(),
            owned_channels: owned().map(|channel| channel.id.to_string()).collect::<Vec<_>>().join(","),
            owned_names: owned().map(|channel| channel.name.clone()).collect(),
        })
    }

    /// Binds the parameters of one `is_visible!` condition.
    pub(crate) fn bind<'q>(&self, sql: Query<'q, MySql, MySqlArguments>) -> Query<'q, MySql, MySqlArguments> {
        let visible = Vec::from_iter(self.visible_channels.iter().map(u32::to_string)).join(",");
        let sql = sql.bind(self.groups.clone()).bind(visible).bind(self.groups.clone());
        sql.bind(self.owned_channels.clone())
    }

    /// Returns whether a channel is visible in the scope.
    pub(crate) fn includes_channel(&self, id: u32) -> bool {
        self.groups.is_none() || self.visible_channels.contains(&id)
    }

    /// Returns the IDs of the visible channels as a JSON array; `None` = all channels.
    pub(crate) fn channel_ids(&self) -> Option<String> {
        self.groups.as_ref().map(|_| crate::db::command::json_ids(self.visible_channels.iter().copied()))
    }

    /// Returns a delivery result, which is hidden if the channel is not the scope's own: a result may quote the target.
    pub(crate) fn result(&self, channel: &str, result: String) -> String {
        let is_shown = self.groups.is_none() || result.is_empty() || self.owned_names.contains(channel);
        if is_shown { result } else { HIDDEN_VALUE.to_owned() }
    }

    /// Removes what a row reveals about its channel's target.
    pub(super) fn restrict(&self, row: NotificationRow) -> NotificationRow {
        let to = if self.groups.is_none() { row.to } else { String::new() };
        NotificationRow { to, result: self.result(&row.channel, row.result), ..row }
    }
}
