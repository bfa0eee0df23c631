//! The panel with the result of a channel's latest test notification.

use crate::alerts::editor::url;
use elpis_console_core::ui::form::ACTION_FIELD;
use elpis_console_core::ui::format::emphasized_badge;
use elpis_console_core::ui::layout::View;
use elpis_i18n::{html, localize_quoting, tr, trn};
use elpis_monitor::state::NotificationState;
use elpis_store::NotificationRow;
use maud::Html;

/// Seconds after which a test that has not been attempted indicates a fault.
const EXPECTED_WAIT_S: i64 = 30;

pub(super) fn panel(view: &View, channel: &str, test: Option<&NotificationRow>) -> Html {
    let is_pending = test.is_some_and(|test| test.state.is_pending());
    let page = url(super::PATH, channel);
    html! { section.panel {
        header { h2 { "Test" } }
        form.pad method="post" action=(super::PATH) {
            (view.csrf())
            input type="hidden" name="name" value=(channel);
            div #test-result role="status" data-poll=[is_pending.then_some(&page)] { @match test {
                None => p.muted { "No recent test. A test uses the saved settings." },
                Some(test) => (result(view, test)),
            } }
            div.tools {
                button.button name=(ACTION_FIELD) value="test" disabled[!view.writable] { "Send test" }
                @if is_pending { a.button.no-script href=(page) { "Refresh" } }
                a href={"/notifications?channel=" (elpis_console_core::ui::url_encode(channel))} { "Delivery log" }
            }
        }
    } }
}

fn result(view: &View, test: &NotificationRow) -> Html {
    let queued = test.queued_ms.div_euclid(1000);
    let (state, label) = match test.state {
        NotificationState::Sent if test.is_partial => ("warning", tr("Partly delivered").to_owned()),
        NotificationState::Sent => ("normal", tr("Delivered").to_owned()),
        NotificationState::Failed => ("critical", tr("Failed").to_owned()),
        NotificationState::Held => ("warning", tr("May have been delivered").to_owned()),
        NotificationState::Dropped => ("not_init", tr("Cancelled").to_owned()),
        _ if test.attempts > 0 && !test.result.is_empty() => (
            "critical",
            trn!(test.attempts, "{count} attempt failed; retrying", "{count} attempts failed; retrying"),
        ),
        _ if view.now - queued > EXPECTED_WAIT_S => ("warning", tr("Not sent yet").to_owned()),
        _ => ("not_init", tr("Sending…").to_owned()),
    };
    html! {
        p { (emphasized_badge(state, &label)) }
        @if !test.result.is_empty() { p.response { (localize_quoting(&test.result)) } }
        p.muted.small { "Requested " (view.timestamp(queued)) }
    }
}
