//! Stores the types of notification channels for the SQL views. As a task, it also covers the channels that an earlier
//! release has saved.

use crate::app::App;
use crate::auth::SystemDb;
use crate::http::error::ApiError;
use elpis_tasks::Next;
use std::time::Duration;

pub(super) async fn run(app: &App, db: &SystemDb) {
    let mut task = app.tasks.start("store the types of channels", Duration::from_secs(2));
    loop {
        task.finish_step(update(app, db).await).await;
    }
}

async fn update(app: &App, db: &SystemDb) -> Result<Next, ApiError> {
    if !app.db.can_write() {
        return Ok(Next::Interval);
    }
    let types = &db.store.changed_channel_types().await?;
    if !types.is_empty() {
        db.write(|store, writer| async move { store.save_channel_types(&writer, types).await }).await?;
    }
    Ok(Next::OnChange)
}
