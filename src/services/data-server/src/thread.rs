//! The dedicated thread for the server's main loop.

use crate::ServerError;
use tokio::runtime::Builder;
use tokio::sync::oneshot;
use tokio::task::LocalSet;

/// Runs the server's loop, reads and commits on a dedicated thread, so that a burst of checks or parsing
/// delays none of them. `tokio::task::spawn_local` is available inside `work`.
pub(crate) async fn run_dedicated<T, F>(
    name: &str,
    work: impl FnOnce() -> F + Send + 'static,
) -> Result<T, ServerError>
where
    T: Send + 'static,
    F: Future<Output = Result<T, ServerError>>,
{
    let (result_tx, result_rx) = oneshot::channel();
    let runtime = Builder::new_current_thread().enable_all().build().map_err(ServerError::Thread)?;
    std::thread::Builder::new()
        .name(name.to_owned())
        .spawn(move || {
            let _ = result_tx.send(LocalSet::new().block_on(&runtime, work()));
        })
        .map_err(ServerError::Thread)?;
    result_rx.await.unwrap_or(Err(ServerError::Panicked))
}
