//! What systemd is told of this process: that it has begun, what it is doing, and that it gets on.

use std::convert::Infallible;

/// Tells systemd, for as long as it is polled. To be polled beside the work of the process: a thread that hangs there
/// silences it too, as does a runtime whose timers or threads stand still, and systemd starts the process anew.
#[cfg(feature = "systemd")]
pub(crate) async fn tell() -> Infallible {
    use std::time::Duration;
    use systemd::daemon::{STATE_READY, STATE_STATUS, STATE_WATCHDOG, watchdog_enabled};

    let patience = watchdog_enabled().ok().filter(|us| *us > 0).map(Duration::from_micros);
    // Two of three may be late.
    let mut ticks = patience.map(|patience| tokio::time::interval(patience / 3));
    let mut said = elpis_node_api::status::said();
    // What was said before counts too.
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

/// Without the feature `systemd` nothing is told: a development build needs no libsystemd.
#[cfg(not(feature = "systemd"))]
pub(crate) async fn tell() -> Infallible {
    std::future::pending().await
}

/// Without NOTIFY_SOCKET it does nothing. On a thread of its own: systemd may be slow to take it.
#[cfg(feature = "systemd")]
async fn send(what: &'static str, value: String) {
    let sent = tokio::task::spawn_blocking(move || systemd::daemon::notify([(what, value)].iter())).await;
    if let Ok(Err(error)) = sent {
        tracing::debug!(%error, what, "systemd was not told");
    }
}

/// PURE: one line that systemd takes. A line break would begin another message to it, and a zero byte end this process.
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
