//! API handlers for the notification log.

use axum::extract::Path;
use elpis_api::alerts::{Notification, NotificationQuery};
use elpis_console_core::auth::Caller;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::http::json::{ApiResult, MAX_ROWS, command_changes, json_response};
use elpis_console_core::http::paging::with_total;
use elpis_console_core::http::query::Query;
use elpis_console_core::lookup::parse_module_id;
use elpis_store::{NotificationLogQuery, NotificationRow, ReviewNotification};

fn to_notification(notification: &NotificationRow) -> Notification {
    Notification {
        id: notification.id,
        channel: notification.channel.clone(),
        way: notification.channel.clone(),
        kind: notification.kind.as_str().to_owned(),
        agent: notification.payload.agent.clone(),
        module: notification.payload.module.clone(),
        module_id: notification.module.0,
        status: notification.payload.status.as_str().to_owned(),
        state: notification.state,
        queued_ms: notification.queued_ms,
        sent_ms: notification.sent_ms,
        attempts: notification.attempts,
        possible_repeat: notification.repeated,
        result: notification.result.clone(),
        modules: notification.module_count,
        rule: notification.payload.rule.clone(),
        priority: notification.payload.priority.clone(),
        partly_delivered: notification.is_partial,
    }
}

pub(crate) async fn list(caller: Caller, Query(query): Query<NotificationQuery>) -> ApiResult {
    let query = NotificationLogQuery {
        module: query.module.as_deref().map(parse_module_id).transpose()?,
        state: query.state.unwrap_or_default(),
        before: query.before,
        limit: query.limit.unwrap_or(100).clamp(1, MAX_ROWS),
        offset: query.offset.unwrap_or(0),
        with_command_output: caller.may_in_all_groups(&super::RESEND),
        ..NotificationLogQuery::default()
    };
    let (rows, total) = caller.store()?.notification_log(&query).await?;
    Ok(with_total(json_response(&rows.iter().map(to_notification).collect::<Vec<_>>()), total))
}

/// Parses a notification ID from a URL path.
pub(super) fn parse_notification_id(input: &str) -> Result<u64, ApiError> {
    input.parse().map_err(|_| ApiError::bad_request(format!("{input:?} is not a valid notification ID")))
}

pub(crate) async fn resend(caller: Caller, Path(id): Path<String>) -> ApiResult {
    let command = ReviewNotification::Resend(parse_notification_id(&id)?, caller.app().now_ms());
    Ok(json_response(&command_changes(&caller.execute(&command).await?)))
}

pub(crate) async fn dismiss(caller: Caller, Path(id): Path<String>) -> ApiResult {
    let command = ReviewNotification::Dismiss(parse_notification_id(&id)?);
    Ok(json_response(&command_changes(&caller.execute(&command).await?)))
}
