//! The status listener: a port that serves nothing but status pages. It is open while a page uses it, and needs no
//! database.

use super::public::{Port, listener_routes};
use super::publisher::{Edition, Publisher};
use elpis_console_core::app::App;
use elpis_console_core::http::router::for_tls_port;
use elpis_console_core::http::serve::{has_console_role, tls_at};
use elpis_tasks::Next;
use std::sync::Arc;
use std::time::Duration;

const RETRY_INTERVAL: Duration = Duration::from_secs(2);

pub(super) async fn serve(app: &Arc<App>) {
    app.state::<Publisher>().restore(app).await;
    let work = async {
        loop {
            wait_until_needed(app, true).await;
            tokio::select! {
                () = listen(app) => return,
                () = wait_until_needed(app, false) => tracing::info!("closed the status listener"),
            }
        }
    };
    app.stop.run_until_cancelled(Box::pin(work)).await;
}

fn is_used(edition: &Edition) -> bool {
    edition.snapshot.pages.iter().any(|page| Port::Listener.serves(page))
}

/// Waits until the port is needed, or until it is not.
async fn wait_until_needed(app: &App, expected: bool) {
    let (mut edition, mut map) = (app.state::<Publisher>().edition.subscribe(), app.link.map());
    loop {
        let has_role = has_console_role(&app.link, &map.borrow_and_update());
        let is_needed = edition.borrow_and_update().as_deref().is_some_and(is_used) && has_role;
        if is_needed == expected {
            return;
        }
        tokio::select! {
            _ = edition.changed() => {}
            Ok(()) = map.changed() => {}
        }
    }
}

/// Serves the port until shutdown, or until the future is dropped, which also ends the connections.
async fn listen(app: &Arc<App>) {
    let (address, closed) = (app.config.status_address(), app.stop.child_token());
    let _end_connections = closed.clone().drop_guard();
    let mut task = app.tasks.start("open the status listener", RETRY_INTERVAL);
    let server = loop {
        match tls_at(app, address, for_tls_port(app.clone(), listener_routes()), closed.clone()) {
            Ok(server) => break server,
            Err(error) => task.finish_step(Err::<Next, _>(format!("{address}: {error}"))).await,
        }
    };
    drop(task);
    tracing::info!(%address, "opened the status listener");
    server.await;
}
