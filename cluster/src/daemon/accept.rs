//! Adds a waiting machine to the cluster, using the join code shown on that machine's screen. Handshakes run
//! one at a time, and the status reports their progress.

use super::formation::{JoinStatus, Joining};
use super::member::Member;
use super::sock::No;
use super::{Agent, locked};
use crate::bootstrap::{self, Progress, Step};
use crate::state::{ClusterState, Secret};
use crate::types::monotonic_ms;
use hyper::StatusCode;
use serde::{Deserialize, Serialize};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Time allowed for an accepted machine to restart, join and start copying the database.
const ARRIVES: Duration = Duration::from_secs(600);
/// How long the status shows the outcome.
const SAID: Duration = Duration::from_secs(600);
/// Maximum length of a machine's address, in bytes.
const ADDRESS: usize = 128;

/// The current or most recent admission.
#[derive(Debug)]
pub(super) struct Accepts {
    last: Mutex<Option<Arc<Mutex<Accepting>>>>,
    /// Limits handshakes to one at a time. A machine may still be joining when the next handshake starts.
    turn: Arc<Semaphore>,
}

impl Default for Accepts {
    fn default() -> Self {
        Accepts { last: Mutex::default(), turn: Arc::new(Semaphore::new(1)) }
    }
}

#[derive(Debug, Default)]
struct Accepting {
    address: String,
    words: Secret,
    name: String,
    steps: Joining,
}

/// Progress of adding a machine by its join code. The steps are `connect`, `prove`, `check`, `offer` and
/// `join`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct AcceptLine {
    /// Address of the waiting machine.
    pub address: String,
    /// Name of the machine; empty until the machine has reported it.
    pub name: String,
    #[serde(flatten)]
    pub progress: JoinStatus,
}

impl Accepts {
    /// Returns whether this join code was accepted and its machine has not finished joining yet.
    fn goes(&self, words: &Secret) -> bool {
        let Some(last) = locked(&self.last).clone() else { return false };
        let one = locked(&last);
        one.words == *words && !one.name.is_empty() && !one.steps.status().done
    }

    /// Returns the progress of the most recent admission, unless it ended more than [`OUTCOME_RETENTION`]
    /// ago.
    pub(super) fn line(&self) -> Option<AcceptLine> {
        let last = locked(&self.last).clone()?;
        let one = locked(&last);
        (one.steps.over_for() < SAID).then(|| AcceptLine {
            address: one.address.clone(),
            name: one.name.clone(),
            progress: one.steps.status(),
        })
    }
}

/// Body of `POST /v1/cluster/accept`.
#[derive(Deserialize)]
pub(super) struct Accept {
    /// `host` or `host:port`.
    address: String,
    /// The join code shown on the machine's screen.
    words: String,
}

/// Starts adding a machine in a background task. The status reports the progress.
pub(super) fn accept(agent: &Arc<Agent>, member: &Arc<Member>, order: &Accept) -> Result<(), No> {
    let no = |why: String| No(StatusCode::UNPROCESSABLE_ENTITY, why);
    let bits = crate::join_code::decode(&order.words).map_err(|error| no(error.to_string()))?;
    let words = Secret(crate::join_code::encode(bits));
    let address = complete(&order.address, agent.config.raft.listen.port());
    let address = address.ok_or_else(|| {
        no("missing or invalid address; enter the one shown on the machine's screen, such as 10.0.0.7 or \
         10.0.0.7:7946"
            .to_owned())
    })?;
    if agent.accepts.goes(&words) {
        return Err(no("that machine is already joining; its screen shows the progress".to_owned()));
    }
    let Ok(turn) = Arc::clone(&agent.accepts.turn).try_acquire_owned() else {
        return Err(no("another machine is being added; try again in 30 seconds".to_owned()));
    };
    let one = Accepting { address: address.clone(), words, name: String::new(), steps: Joining::begin() };
    let one = Arc::new(Mutex::new(one));
    *locked(&agent.accepts.last) = Some(Arc::clone(&one));
    let (agent, member) = (Arc::clone(agent), Arc::clone(member));
    agent.tasks.clone().spawn(async move {
        let work = let_in(&agent, &member, &one, turn);
        let Some(done) = agent.stop.run_until_cancelled(work).await else { return };
        if let Err(why) = &done {
            agent.note(None, "cluster", &format!("failed to add {address}: {why}"));
        }
        locked(&one).steps.end(done.err());
    });
    Ok(())
}

async fn let_in(
    agent: &Agent,
    member: &Member,
    one: &Mutex<Accepting>,
    turn: OwnedSemaphorePermit,
) -> Result<(), String> {
    let saw = |seen: Progress| locked(one).steps.saw(seen);
    let (address, words) = {
        let one = locked(one);
        (one.address.clone(), one.words.clone())
    };
    let name = bootstrap::accept(&member.node, &address, &words.0, saw).await;
    let name = name.map_err(|error| error.reasons().join("; "))?;
    agent.note(None, "cluster", &format!("accepted {name} at {address}"));
    locked(one).name.clone_from(&name);
    drop(turn);
    saw(Progress { step: Step::Join, ms: None });
    let began = monotonic_ms();
    let mut states = member.node.state();
    let after = states.borrow().audit.last().map_or(0, |line| line.index);
    let arrived = async {
        loop {
            if let Some(outcome) = outcome(&states.borrow_and_update(), &name, after) {
                return outcome;
            }
            if states.changed().await.is_err() {
                return Err("this node daemon is stopping".to_owned());
            }
        }
    };
    tokio::time::timeout(ARRIVES, arrived).await.unwrap_or_else(|_| {
        Err(format!(
            "{name} was accepted but did not join within {} minutes; its screen shows the reason",
            ARRIVES.as_secs() / 60
        ))
    })?;
    saw(Progress { step: Step::Join, ms: u64::try_from(monotonic_ms() - began).ok() });
    Ok(())
}

/// Returns `Ok` if the machine is a live member, `Err` if an audit entry after index `after` says that a
/// member rejected it, and `None` otherwise.
fn outcome(state: &ClusterState, name: &str, after: u64) -> Option<Result<(), String>> {
    if state.members().any(|(_, node)| node.name == name && node.live()) {
        return Some(Ok(()));
    }
    let refused = format!("node {name} refused: ");
    let mut later = state.audit.iter().rev().take_while(|line| line.index > after);
    later.find_map(|line| line.what.strip_prefix(&refused)).map(|why| Err(why.to_owned()))
}

/// Validates a user-supplied cluster address and appends `port` if it has none.
fn complete(typed: &str, port: u16) -> Option<String> {
    let typed = typed.trim();
    let odd = |c: char| c.is_whitespace() || c.is_control() || c == '/';
    if typed.is_empty() || typed.len() > ADDRESS || typed.contains(odd) {
        return None;
    }
    Some(if typed.contains(':') { typed.to_owned() } else { format!("{typed}:{port}") })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::Command;
    use crate::state::testing::live;

    #[test]
    fn an_address_needs_no_port() {
        for (typed, whole) in [
            (" 10.0.0.7 ", Some("10.0.0.7:7946")),
            ("10.0.0.7:1", Some("10.0.0.7:1")),
            ("wren-1177", Some("wren-1177:7946")),
            ("[fe80::1]:7946", Some("[fe80::1]:7946")),
            ("", None),
            ("https://10.0.0.7/", None),
            ("10.0.0.7 a", None),
        ] {
            assert_eq!(complete(typed, 7946).as_deref(), whole, "{typed:?}");
        }
        assert_eq!(complete(&"x".repeat(ADDRESS + 1), 1), None);
    }

    #[test]
    fn it_is_in_when_it_lives_and_out_when_a_member_refused_it() {
        let mut state = live(2);
        let audit = |what: &str| Command::Audit { at_ms: 1, who: "join".into(), what: what.into() };
        state.apply(50, &audit("node wren-1177 refused: old")).unwrap();
        assert_eq!(outcome(&state, "wren-1177", 50), None, "an earlier rejection is ignored");
        state.apply(51, &audit("node other refused: x")).unwrap();
        assert_eq!(outcome(&state, "wren-1177", 50), None);
        state.apply(52, &audit("node wren-1177 refused: its clock")).unwrap();
        assert_eq!(outcome(&state, "wren-1177", 50), Some(Err("its clock".to_owned())));
        assert_eq!(outcome(&state, "n2", 50), Some(Ok(())));
    }
}
