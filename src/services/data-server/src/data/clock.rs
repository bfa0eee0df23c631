//! Records that the cluster is running, and resumes the modules that a wrong clock has left in the future.

use crate::agent_cache::CachedAgent;
use crate::batch::BatchBuilder;
use crate::context::ServerContext;
use elpis_monitor::clock::{OBSERVATION_INTERVAL_S, rewind};
use elpis_monitor::effective_interval;
use elpis_store::Writer;
use elpis_tasks::Next;
use std::sync::Arc;
use std::time::Duration;

/// Runs until the session ends. Its start has recorded the first time.
pub(super) async fn record_running_time(server: Arc<ServerContext>, writer: Writer) {
    let interval = Duration::from_secs(OBSERVATION_INTERVAL_S.unsigned_abs());
    let mut task = server.tasks.start("record cluster time", interval);
    task.wait(Next::Interval).await;
    loop {
        task.finish_step(server.record_time(&writer).await.map(|()| Next::Interval)).await;
    }
}

/// Resets the times of a loaded agent that are in the future.
pub(super) fn rewind_agent(agent: &mut CachedAgent, now: i64, batch: &mut BatchBuilder) {
    rewind(&mut agent.agent.last_contact, now);
    for cached in &mut agent.modules {
        if cached.state.rewind(effective_interval(&agent.agent, &cached.settings), now) {
            let module = cached.to_module();
            agent.last_samples.record(&module, &cached.state);
            batch.add_rewound_state(&module, cached.state.clone(), now);
        }
    }
}
