//! Decides when a job runs next. Performs no I/O. Times are cluster time in Unix seconds.

use elpis_monitor::clock::TOLERANCE_S;
use elpis_store::{JobRow, JobState};

/// Minimum delay after a takeover, in seconds, because the previous node may still be stopping the job.
const MIN_TAKEOVER_DELAY_S: i64 = 2;

/// A job's schedule.
#[derive(Clone, Copy, Debug)]
pub struct Schedule {
    /// Seconds from the start of one run to the start of the next.
    pub interval_s: i64,
    /// Seconds from the end of a failed run to the retry.
    pub retry_delay_s: i64,
    /// Seconds to wait after a takeover, unless an operator requests a run.
    pub takeover_delay_s: i64,
}

/// The next step for a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NextStep {
    Run,
    WaitUntil(i64),
}

/// Returns whether to run the job now or wait. `assigned_at` is when this node got the job, and `last` is the
/// job's row, with its last run and any manual request.
pub(crate) fn next_step(now: i64, assigned_at: i64, schedule: &Schedule, last: &JobRow) -> NextStep {
    // Both values are truncated to whole seconds, so the run may have ended up to a second later.
    let ended = last.started + i64::try_from(last.duration_ms / 1000).unwrap_or(0) + 1;
    let due = match last.state {
        _ if last.requested_at != 0 => assigned_at + MIN_TAKEOVER_DELAY_S,
        // The last start was recorded with a wrong clock, so the job would never become due.
        _ if last.started > now + schedule.interval_s.min(TOLERANCE_S) => {
            assigned_at + schedule.takeover_delay_s.max(MIN_TAKEOVER_DELAY_S)
        }
        state => {
            let due = match state {
                JobState::New => assigned_at,
                JobState::Done => last.started + schedule.interval_s,
                JobState::Failed | JobState::Running => ended + schedule.retry_delay_s,
            };
            due.max(assigned_at + schedule.takeover_delay_s.max(MIN_TAKEOVER_DELAY_S))
        }
    };
    if now >= due { NextStep::Run } else { NextStep::WaitUntil(due) }
}

#[cfg(test)]
mod tests {
    use super::NextStep::{Run, WaitUntil};
    use super::*;
    use JobState::{Done, Failed, New, Running};

    #[test]
    fn job_runs_when_due_or_requested() {
        let schedule = Schedule { interval_s: 3600, retry_delay_s: 60, takeover_delay_s: 30 };
        // (case, now, assigned at, state, started, duration in seconds, requested at, expected step)
        let cases = [
            ("new, just assigned", 1000, 1000, New, 0, 0, 0, WaitUntil(1030)),
            ("new", 1030, 1000, New, 0, 0, 0, Run),
            ("done", 9000, 1000, Done, 8000, 500, 0, WaitUntil(11_600)),
            ("due", 11_600, 1000, Done, 8000, 500, 0, Run),
            ("ran longer than its interval", 13_000, 1000, Done, 8000, 4000, 0, Run),
            ("overdue at a takeover", 20_000, 19_990, Done, 8000, 5, 0, WaitUntil(20_020)),
            ("failed", 8550, 1000, Failed, 8000, 500, 0, WaitUntil(8561)),
            ("failed a while ago", 8561, 1000, Failed, 8000, 500, 0, Run),
            ("interrupted", 8010, 8005, Running, 8000, 0, 0, WaitUntil(8061)),
            ("requested", 9000, 1000, Done, 8999, 1, 8999, Run),
            ("requested right after a takeover", 9000, 9000, Done, 8000, 1, 8999, WaitUntil(9002)),
            ("requested after a failure", 8001, 1000, Failed, 8000, 0, 8001, Run),
            ("started with a clock that was a year ahead", 9000, 1000, Done, 31_545_000, 1, 0, Run),
            ("started with a clock that was slightly ahead", 9000, 1000, Done, 9002, 1, 0, WaitUntil(12_602)),
        ];
        for (case, now, assigned_at, state, started, took_s, requested_at, expected) in cases {
            let last =
                JobRow { state, started, duration_ms: took_s * 1000, requested_at, ..JobRow::default() };
            assert_eq!(next_step(now, assigned_at, &schedule, &last), expected, "{case}");
        }
    }
}
