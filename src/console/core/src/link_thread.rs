//! Runs the link to the node daemon on a dedicated thread, so that busy request handlers cannot delay the
//! heartbeat. The heartbeat still stops when the console's main loop stops reporting progress.

use crate::process::ConsoleError;
use elpis_node_api::{NodeClient, Role};
use std::path::PathBuf;
use tokio::sync::oneshot;
use tokio_util::sync::{CancellationToken, DropGuard};

/// Registers the console. The thread ends when the guard is dropped.
pub(crate) async fn connect(socket: PathBuf) -> Result<(NodeClient, DropGuard), ConsoleError> {
    let (sender, connected) = oneshot::channel();
    let stop = CancellationToken::new();
    let guard = stop.clone().drop_guard();
    let serve = stop.run_until_cancelled_owned(async move {
        if sender.send(NodeClient::connect(&socket, Role::Console).await).is_ok() {
            std::future::pending::<()>().await;
        }
    });
    let run = move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        match runtime {
            Ok(runtime) => drop(runtime.block_on(serve)),
            Err(error) => tracing::error!(%error, "cannot start the runtime for the node link"),
        }
    };
    std::thread::Builder::new().name("node-link".to_owned()).spawn(run).map_err(ConsoleError::Thread)?;
    let link = connected.await.map_err(|error| ConsoleError::Thread(std::io::Error::other(error)))??;
    Ok((link, guard))
}
