//! Ends the lockouts and sessions that a clock that was ahead has left in the future.

use crate::app::App;
use crate::auth::SystemDb;
use elpis_store::DbRole;
use elpis_tasks::Next;
use std::time::Duration;

/// Interval between looks at the number of clock steps, which is in memory.
const INTERVAL: Duration = Duration::from_secs(10);

/// Does so at the start, and whenever the clock is set back.
pub(super) async fn run(app: &App, db: &SystemDb) {
    let (mut task, mut handled) = (app.tasks.start("reset times in the future", INTERVAL), None);
    loop {
        let steps = Some(app.link.lease_guard().clock_steps().backward);
        let mut result = Ok(());
        if steps != handled && app.db.can_write() {
            let rewound = db.write(|store, writer| async move {
                store.rewind_future_times(&writer, DbRole::Console, &|| app.now()).await
            });
            result = rewound.await.map(|_| handled = steps);
        }
        task.finish_step(result.map(|()| Next::Interval)).await;
    }
}
