//! Notifications to systemd: readiness, status text and watchdog pings.

use std::convert::Infallible;

/// Notifies systemd for as long as the future is polled.
///
/// Poll it in the same task as the main work of the process. The watchdog pings then stop if that thread
/// hangs or if the runtime's timers or threads stall, and systemd restarts the process.
#[cfg(feature = "systemd")]
pub(crate) async fn tell() -> Infallible {
    use std::time::Duration;
    use systemd::daemon::{STATE_READY, STATE_STATUS, STATE_WATCHDOG, watchdog_enabled};

    let patience = watchdog_enabled().ok().filter(|us| *us > 0).map(Duration::from_micros);
    // Ping three times per watchdog period, so that two pings may be late.
    let mut ticks = patience.map(|patience| tokio::time::interval(patience / 3));
    let mut said = elpis_node_api::status::said();
    // Also send a status that was set before this point.
    said.mark_changed();
    send(STATE_READY, "1".to_owned()).await;
    loop {
        let next = async {
            match &mut ticks {
                Some(ticks) => ticks.tick().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            _ = next => send(STATE_WATCHDOG, "1".to_owned()).await,
            Ok(()) = said.changed() => {
                let text = line(&said.borrow_and_update());
                send(STATE_STATUS, text).await;
            }
        }
    }
}

/// Does nothing without the `systemd` feature, so that development builds do not need libsystemd.
#[cfg(not(feature = "systemd"))]
pub(crate) async fn tell() -> Infallible {
    std::future::pending().await
}

/// Sends one notification, or does nothing if `NOTIFY_SOCKET` is not set. It uses a blocking thread, because
/// systemd may be slow to accept the message.
#[cfg(feature = "systemd")]
async fn send(what: &'static str, value: String) {
    let sent = tokio::task::spawn_blocking(move || systemd::daemon::notify([(what, value)].iter())).await;
    if let Ok(Err(error)) = sent {
        tracing::debug!(%error, what, "cannot notify systemd");
    }
}

/// Converts text to a single status line. A line break would start another message to systemd, and a NUL byte
/// would abort this process.
#[cfg(feature = "systemd")]
fn line(text: &str) -> String {
    const LONGEST: usize = 1000;
    text.chars().take(LONGEST).map(|c| if c.is_control() { ' ' } else { c }).collect()
}

#[cfg(all(test, feature = "systemd"))]
mod tests {
    #[test]
    fn an_error_of_several_lines_is_one_status() {
        assert_eq!(super::line("cannot work: a\nMAINPID=1\0"), "cannot work: a MAINPID=1 ");
        assert_eq!(super::line(&"ä".repeat(5000)).chars().count(), 1000);
    }
}
