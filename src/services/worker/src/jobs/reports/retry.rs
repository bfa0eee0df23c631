//! Decides what happens to a scheduled report after an attempt to send it. Performs no I/O.

use elpis_notify::Outcome;
use elpis_store::report_schedules::delivery::{Attempt, AttemptState, Progress};

/// The delay after the first failure. It doubles up to the maximum.
const FIRST_DELAY_S: i64 = 5;
const MAX_DELAY_S: i64 = 900;
/// About a day. Counting attempts instead of time keeps an outage of the cluster from ending the delivery.
const MAX_ATTEMPTS: u32 = 100;
/// Each unconfirmed attempt may deliver another copy, so none follows from this attempt on.
const MAX_UNCONFIRMED_ATTEMPTS: u32 = 5;

fn warn_undelivered(progress: &mut Progress, recipients: &[String]) {
    if !recipients.is_empty() {
        let warning = format!("Not delivered to {}. {}", recipients.join(", "), progress.warning);
        warning.trim_end().clone_into(&mut progress.warning);
    }
}

/// Returns the outcome of a run whose remaining recipients were all removed from the schedule.
pub(super) fn end_without_recipients(progress: &Progress) -> Outcome {
    if progress.pending.is_empty() {
        Outcome::Failed("All recipients were replaced during the delivery. Send the report again.".to_owned())
    } else {
        Outcome::Sent("The remaining recipients were removed from the schedule.".to_owned())
    }
}

/// `earlier_attempts` and `progress` describe the run before this attempt. `refused` lists the recipients that it lost.
pub(super) fn evaluate(
    earlier_attempts: u32,
    mut progress: Progress,
    outcome: Outcome,
    refused: &[String],
    now: i64,
) -> Attempt {
    let attempts = earlier_attempts + 1;
    let (state, result) = match outcome {
        Outcome::Sent(response) | Outcome::Partial { reason: response, .. } => {
            warn_undelivered(&mut progress, refused);
            (AttemptState::Sent, response)
        }
        Outcome::Failed(reason) | Outcome::TooLarge { reason, .. } | Outcome::Unknown { reason, .. } => {
            (AttemptState::Failed, reason)
        }
        Outcome::Retry(retry) => {
            let is_repeated =
                progress.is_repeat && retry.maybe_delivered && attempts >= MAX_UNCONFIRMED_ATTEMPTS;
            progress.is_repeat |= retry.maybe_delivered;
            // Otherwise nobody has the email yet, and the next attempt includes the refused recipients again.
            if !retry.pending.is_empty() {
                warn_undelivered(&mut progress, refused);
                progress.pending = retry.pending;
            }
            if attempts < MAX_ATTEMPTS && !is_repeated {
                let delay_s = (FIRST_DELAY_S << earlier_attempts.min(10)).min(MAX_DELAY_S);
                (AttemptState::RetryAt(now + delay_s), retry.reason)
            } else {
                let missed = std::mem::take(&mut progress.pending);
                warn_undelivered(&mut progress, &missed);
                let state = if missed.is_empty() { AttemptState::Failed } else { AttemptState::Sent };
                (state, format!("Delivery was abandoned after {attempts} attempts: {}", retry.reason))
            }
        }
    };
    Attempt { state, result, progress }
}

#[cfg(test)]
mod tests {
    use super::AttemptState::{Failed, RetryAt, Sent};
    use super::*;
    use elpis_notify::Retry;

    #[test]
    fn backs_off_and_gives_up() {
        let state = |attempts, is_repeat, outcome| {
            evaluate(attempts, Progress { is_repeat, ..Progress::default() }, outcome, &[], 0).state
        };
        let unsent = [0, 1, 98, 99].map(|attempts| state(attempts, false, Outcome::unsent("")));
        assert_eq!(unsent, [RetryAt(5), RetryAt(10), RetryAt(900), Failed]);
        let unconfirmed = [(3, true), (4, true), (50, false)]
            .map(|(attempts, is_repeat)| state(attempts, is_repeat, Outcome::unconfirmed("")));
        assert_eq!(unconfirmed, [RetryAt(40), Failed, RetryAt(900)]);
    }

    #[test]
    fn remembers_every_recipient_that_was_missed() {
        let partial = Outcome::Retry(Retry { pending: vec!["full@a".into()], ..Retry::default() });
        let first = evaluate(0, Progress::default(), partial, &["gone@a".into()], 0);
        assert_eq!((first.state, &*first.progress.pending[0]), (RetryAt(5), "full@a"));
        let last = evaluate(99, first.progress, Outcome::unsent(""), &[], 0);
        assert_eq!(
            (last.state, &*last.progress.warning),
            (Sent, "Not delivered to full@a. Not delivered to gone@a.")
        );
    }
}
