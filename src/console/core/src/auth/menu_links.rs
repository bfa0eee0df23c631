//! A copy of the menu links in memory, so that rendering a page needs no query for them.

use crate::app::App;
use crate::http::error::ApiError;
use elpis_store::menu_links::{MenuLink, parse_url};
use elpis_tasks::Next;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// The valid menu links, as last read.
#[derive(Default)]
pub struct MenuLinkCache {
    links: Mutex<Arc<[MenuLink]>>,
    /// Held during a refresh, so that an older result cannot replace a newer one.
    refreshing: tokio::sync::Mutex<()>,
}

impl MenuLinkCache {
    pub fn get(&self) -> Arc<[MenuLink]> {
        self.links.lock().clone()
    }
}

/// While the database is unavailable, the previous links remain.
async fn read(app: &App) -> Result<Next, ApiError> {
    let _refreshing = app.menu_links.refreshing.lock().await;
    let links = app.db.store()?.records::<MenuLink>().await?;
    *app.menu_links.links.lock() = links.into_iter().filter(|link| parse_url(&link.url).is_ok()).collect();
    Ok(Next::OnChange)
}

/// Reads the links after a change on this node, so that the next page shows it.
pub async fn refresh(app: &App) {
    if let Err(error) = read(app).await {
        tracing::debug!(%error, "cannot read the changed menu links; their task will retry");
    }
}

/// Follows the changes from other nodes and from configuration files.
pub(crate) async fn follow(app: &App) {
    let mut task = app.tasks.start("read the menu links", Duration::from_secs(1));
    loop {
        task.finish_step(read(app).await).await;
    }
}
