//! The `events` job: continuously records cluster changes as events, alongside those of monitored agents.

mod diff;

use crate::{Job, Needs, Outcome, Run, Schedule};
use diff::Seen;
use elpis_monitor::{AgentId, Event, EventType, GroupId, ModuleId, Severity, Status};
use futures_util::future::BoxFuture;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Interval between checks for a new master, which the cluster map does not include.
const LOOK: Duration = Duration::from_millis(500);
/// Duration of a run. Ending it makes its result appear on the Jobs page; the next run starts immediately.
const ROUND: Duration = Duration::from_secs(600);

/// Delay between runs while the database schema is older than this version.
const OLDER: Duration = Duration::from_secs(30);

pub(super) struct Events;

impl Job for Events {
    fn name(&self) -> &'static str {
        "events"
    }

    fn description(&self) -> &'static str {
        "Records node changes as events; it runs continuously"
    }

    fn schedule(&self) -> Schedule {
        Schedule { every_s: 0, again_s: 2, settle_s: 0 }
    }

    fn needs(&self) -> Needs {
        Needs { connections: 1, limit: ROUND * 2 }
    }

    fn run(&self, run: Run) -> BoxFuture<'_, Outcome> {
        Box::pin(follow(run))
    }
}

pub(super) fn event(severity: Severity, text: String, now: i64) -> Event {
    Event {
        agent: AgentId(0),
        module: ModuleId(0),
        group: GroupId(0),
        event_type: EventType::System,
        severity,
        text,
        utimestamp: now,
        // No validation is needed: the Cluster page shows the current state.
        validated: true,
        validates_earlier: false,
        data: String::new(),
        status: Status::Normal,
    }
}

async fn follow(run: Run) -> Outcome {
    let begun = Instant::now();
    let Some(memory) = run.store.recall(&run.writer).await? else {
        sleep(OLDER).await;
        return Ok("waiting for `elpis database migrate` to create the required tables".to_owned());
    };
    let mut before: Option<Seen> = serde_json::from_str(&memory).ok();
    let (mut maps, mut written) = (run.link.map(), 0);
    while begun.elapsed() < ROUND {
        let seen = Seen::of(&maps.borrow_and_update(), run.link.gate().lease().master, before.as_ref());
        if before.as_ref() != Some(&seen) {
            let now = run.now_ms().div_euclid(1000);
            let news = before.as_ref().map_or_else(Vec::new, |before| seen.since(before));
            let events: Vec<Event> =
                news.into_iter().map(|(severity, text)| event(severity, text, now)).collect();
            run.store.record_events(&run.writer, &events, &serde_json::to_string(&seen)?).await?;
            written += events.len();
            before = Some(seen);
        }
        tokio::select! {
            changed = maps.changed() => changed?,
            () = sleep(LOOK) => {}
        }
    }
    Ok(format!("{written} events recorded"))
}
