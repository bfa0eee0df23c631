//! The Notified column: who was notified of a problem, whether delivery failed, and who is next.

use elpis_console_core::ui::ellipsize;
use elpis_console_core::ui::layout::View;
use elpis_store::{Attention, Coverage, DeliveryStatus, Problem, ProblemDelivery};
use maud::{Markup, html};

/// Maximum number of notified channels to list in a row.
const MAX_LISTED_CHANNELS: usize = 3;

/// Returns the channels that were notified or attempted, and those that are scheduled, earliest first.
fn split(problem: &Problem) -> (Vec<&ProblemDelivery>, Vec<&ProblemDelivery>) {
    problem.deliveries.iter().partition(|delivery| delivery.status != DeliveryStatus::Scheduled)
}

/// Formats a time of day, with the date unless it is today.
pub(super) fn short_time(view: &View, at: i64) -> String {
    let is_today = view.format_time(at, "%F") == view.format_time(view.now, "%F");
    view.format_time(at, if is_today { "%H:%M" } else { "%-d %b %H:%M" })
}

fn describe(view: &View, delivery: &ProblemDelivery) -> String {
    let (time, reason) = (short_time(view, delivery.at), ellipsize(&delivery.result, 80));
    match delivery.status {
        DeliveryStatus::Sent => format!("sent at {time}"),
        DeliveryStatus::Sending => "sending".to_owned(),
        DeliveryStatus::Scheduled => format!("scheduled for {time}"),
        DeliveryStatus::Retrying => format!("failed, retrying: {reason}"),
        DeliveryStatus::Failed => format!("failed: {reason}"),
        DeliveryStatus::NeedsReview => format!("needs review: {reason}"),
    }
}

/// Explains why a problem has no notifications.
fn why_nobody(problem: &Problem) -> &'static str {
    match problem.coverage {
        Coverage::NoRule => "no rule covers this problem",
        Coverage::Muted => "alerts are muted",
        Coverage::NoChannel => "the rule has no channels",
        Coverage::Covered => match problem.attention() {
            Attention::Acknowledged => "the problem is acknowledged",
            Attention::Suppressed => "notifications are suppressed",
            Attention::Unacknowledged if problem.alerts.is_empty() => "the rule has not fired yet",
            Attention::Unacknowledged => "the rule has not queued a notification",
        },
    }
}

pub(super) fn cell(view: &View, problem: &Problem) -> Markup {
    let (attempted, scheduled) = split(problem);
    html! {
        @for delivery in attempted.iter().take(MAX_LISTED_CHANNELS) { div {
            (ellipsize(&delivery.channel, 60))
            small.undelivered[delivery.status < DeliveryStatus::Sent] { (describe(view, delivery)) }
        } }
        @if attempted.len() > MAX_LISTED_CHANNELS { div.muted { "and " (attempted.len() - MAX_LISTED_CHANNELS) " more" } }
        @if let Some(next) = scheduled.first() { div {
            "Next: " (ellipsize(&next.channel, 60))
            @let others = scheduled.iter().skip(1).filter(|other| other.at == next.at).count();
            @if others > 0 { " and " (others) " more" }
            small { (describe(view, next)) }
        } }
        @if problem.deliveries.is_empty() { div { span.muted { "Nobody notified" } small { (why_nobody(problem)) } } }
    }
}

/// Returns the column's complete content as text.
pub(super) fn text(view: &View, problem: &Problem) -> String {
    if problem.deliveries.is_empty() {
        return format!("nobody: {}", why_nobody(problem));
    }
    let line = |delivery: &ProblemDelivery| format!("{} ({})", delivery.channel, describe(view, delivery));
    problem.deliveries.iter().map(line).collect::<Vec<_>>().join(", ")
}
