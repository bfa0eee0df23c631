//! The result of a connection test: what each node tried, what happened, and what to try next.

use elpis_api::remote_sessions::{RemoteAttempt, RemoteTestResult};
use elpis_console_core::ui::format::{emphasized_badge, with_code};
use elpis_console_core::ui::{count_of, ellipsize, labelled_badge};
use elpis_i18n::{html, localize, localize_quoting, tr};
use maud::Html;

/// Maximum length of a server's greeting on the page, in characters.
const MAX_GREETING_LEN: usize = 200;

fn headline(attempts: &[RemoteAttempt]) -> (&'static str, String) {
    let has_gateway = attempts
        .iter()
        .any(|attempt| !matches!(attempt.kind.as_str(), "gateway_unavailable" | "site_unavailable"));
    match (attempts.iter().filter(|attempt| attempt.is_success).count(), attempts.len()) {
        (0, _) if !has_gateway => ("unknown", tr("No gateway is available").to_owned()),
        (0, _) => ("critical", tr("Not reachable").to_owned()),
        (reached, all) if reached == all => ("normal", tr("Reachable").to_owned()),
        (reached, all) => ("warning", tr!("Reachable from {reached} of {}", count_of(all, "node"))),
    }
}

pub(super) fn render(result: &RemoteTestResult) -> Html {
    let (state, label) = headline(&result.attempts);
    // Nodes usually fail for the same reason, so each piece of advice is shown once.
    let is_new_advice = |index: usize, advice: &str| {
        !advice.is_empty() && result.attempts.iter().take(index).all(|earlier| earlier.advice != advice)
    };
    html! {
        div #test-result .remote-test role="status" {
            h4 { "Connection test: " (emphasized_badge(state, &label)) }
            ul { @for (index, attempt) in result.attempts.iter().enumerate() { li {
                (labelled_badge(if attempt.is_success { "normal" } else { "critical" }, &tr!("Node {}", attempt.node)))
                div {
                    @if attempt.is_success {
                        "Reached " span.mono { (localize(&attempt.address)) } " in " (attempt.elapsed_ms) " ms"
                        @if !attempt.greeting.is_empty() { samp.mono { (ellipsize(&attempt.greeting, MAX_GREETING_LEN)) } }
                    } @else {
                        @if !attempt.message.contains(&attempt.address) { "Tried " span.mono { (localize(&attempt.address)) } ": " }
                        (localize_quoting(&attempt.message))
                        @if is_new_advice(index, &attempt.advice) { span.under-line { (with_code(&localize(&attempt.advice))) } }
                    }
                }
            } } }
            p { strong { "Suggested method: " (tr(&result.suggested_method)) ". " } (with_code(&localize(&result.suggestion))) }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_without_a_success_is_never_reachable() {
        let attempts = |outcomes: &[bool]| -> Vec<RemoteAttempt> {
            outcomes.iter().map(|&is_success| RemoteAttempt { is_success, ..Default::default() }).collect()
        };
        let without_gateway = RemoteAttempt { kind: "gateway_unavailable".to_owned(), ..Default::default() };
        assert_eq!(headline(&[without_gateway]).0, "unknown");
        assert_eq!(headline(&attempts(&[false, false])).0, "critical");
        assert_eq!(
            headline(&attempts(&[true, false])),
            ("warning", "Reachable from 1 of 2 nodes".to_owned())
        );
        assert_eq!(headline(&attempts(&[true, true])).0, "normal");
    }
}
