//! A copy of the menu links in memory, so that rendering a page needs no query for them.

use crate::app::App;
use crate::http::error::ApiError;
use elpis_store::menu_links::MenuLink;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// Interval at which changes from other nodes and from configuration files are picked up.
const POLL_INTERVAL: Duration = Duration::from_secs(3);

/// The valid menu links, as last read.
#[derive(Default)]
pub(crate) struct MenuLinkCache {
    links: Mutex<Arc<[MenuLink]>>,
    /// Held during a refresh, so that an older result cannot replace a newer one.
    refreshing: tokio::sync::Mutex<()>,
}

impl MenuLinkCache {
    pub(crate) fn get(&self) -> Arc<[MenuLink]> {
        self.links.lock().clone()
    }
}

async fn read(app: &App) -> Result<Arc<[MenuLink]>, ApiError> {
    Ok(app.db.store()?.menu_links().await?.into_iter().filter(MenuLink::is_valid).collect())
}

/// Reads the links again. While the database is unavailable, the previous ones remain.
pub(crate) async fn refresh(app: &App) {
    let _refreshing = app.menu_links.refreshing.lock().await;
    match Box::pin(read(app)).await {
        Ok(links) => *app.menu_links.links.lock() = links,
        Err(error) => tracing::debug!(error = %error.message, "cannot read the menu links"),
    }
}

/// Refreshes the links until the console stops.
pub(crate) async fn refresh_periodically(app: &App) {
    let poll = async {
        loop {
            refresh(app).await;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    app.stop.run_until_cancelled(poll).await;
}
