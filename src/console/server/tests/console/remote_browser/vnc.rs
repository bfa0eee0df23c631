//! VNC sessions, directly and through a repeater.

use super::{CTRL_SHIFT, F6, TIMEOUT, Viewer};
use elpis_test_devices::{Desktop, Repeater, TigerVnc, VNC_PASSWORD, X11vnc};
use serde_json::json;

const CANVAS: &str = "document.querySelector('#screen canvas')";

/// Changes the desktop's background, and waits until the page shows it.
async fn assert_output_appears(viewer: &Viewer, desktop: &Desktop, colour: [u8; 3]) {
    desktop.set_background(colour);
    let script =
        format!("return [...{CANVAS}?.getContext('2d').getImageData(20, 20, 1, 1).data ?? []].slice(0, 3)");
    viewer
        .driver
        .wait_until("the background appears", TIMEOUT, &script, |pixel| *pixel == json!(colour))
        .await;
}

/// Logs in, and checks output and input.
async fn assert_desktop_works(viewer: &Viewer, desktop: &Desktop) {
    viewer.open("vnc").await;
    viewer.answer("assword", VNC_PASSWORD).await;
    assert_output_appears(viewer, desktop, [10, 90, 160]).await;
    viewer.enter("hello desktop").await;
    desktop.wait_for_typed_line("hello desktop");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn direct_session_has_scaling_a_clipboard_and_view_only_mode() {
    let viewer = Viewer::start("vnc").await;
    let server = TigerVnc::start();
    let (driver, desktop) = (&viewer.driver, server.desktop());
    viewer.site.set_target("vnc", server.port(), json!({})).await;
    assert_desktop_works(&viewer, desktop).await;
    driver.wait_in("#unencrypted", "clear text").await;

    viewer.set_clipboard("mine").await;
    driver.click("#show-clipboard").await;
    desktop.set_clipboard("from the device");
    viewer.wait_for("document.getElementById('clipboard-text').value == 'from the device'").await;
    assert_eq!(viewer.clipboard().await, "mine");
    driver.click("#clipboard-copy").await;
    viewer.wait_for_clipboard("from the device").await;
    driver.run("document.getElementById('clipboard-text').value = 'To the device!\\n'").await;
    driver.click("#clipboard-send").await;
    desktop.wait_for_clipboard("To the device!\n");
    driver.click("#clipboard-type").await;
    desktop.wait_for_typed_line("To the device!");
    viewer.check_appearance("vnc").await;
    driver.click("#show-clipboard").await;

    driver.click("#view-only").await;
    driver.click("#screen canvas").await;
    viewer.enter("ignored").await;
    assert_output_appears(&viewer, desktop, [120, 30, 60]).await;
    driver.click("#view-only").await;
    driver.click("#screen canvas").await;
    // Leaving the desktop must not leave Ctrl and Shift pressed on the device.
    driver.press(CTRL_SHIFT, F6).await;
    assert_eq!(driver.run("return document.activeElement.id").await, "disconnect");
    driver.click("#screen canvas").await;
    viewer.enter("accepted").await;
    desktop.wait_for_typed_line("accepted");
    assert!(!desktop.typed_text().contains("ignored"));

    // The Delete key's event is: type 4 or 255, then "down" and the keysym 0xffff.
    driver
        .run(
            "const send = WebSocket.prototype.send; window.sent = '';
              WebSocket.prototype.send = function (data) { sent += `${data},`; send.call(this, data) }",
        )
        .await;
    driver.click("#ctrl-alt-del").await;
    viewer.wait_for("/255,227,.*255,233,.*0,0,255,255,/.test(sent)").await;

    viewer.wait_for(&format!("{CANVAS}.clientWidth > {}", Desktop::WIDTH)).await;
    driver.click(".remote .menu summary").await;
    driver.click("#scale").await;
    viewer.wait_for(&format!("{CANVAS}.clientWidth == {}", Desktop::WIDTH)).await;
    driver.click("#full-screen").await;
    viewer.wait_for("document.fullscreenElement?.id == 'remote'").await;
    driver.wait_in("#full-screen", "Exit full screen").await;
    driver.click("#full-screen").await;
    viewer.wait_for("document.fullscreenElement == null").await;

    driver.click("#disconnect").await;
    driver.click("#reconnect").await;
    viewer.answer("assword", VNC_PASSWORD).await;
    assert_output_appears(&viewer, desktop, [0, 99, 0]).await;
    viewer.finish().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeater_in_mode_one_reaches_a_server_with_tls() {
    let viewer = Viewer::start("repeater-1").await;
    let (repeater, server) = (Repeater::start(), TigerVnc::with_tls());
    let settings =
        json!({ "method": "repeater", "repeater_host": "127.0.0.1", "repeater_port": repeater.port() });
    viewer.site.set_target("vnc", server.port(), settings).await;
    assert_desktop_works(&viewer, server.desktop()).await;
    assert_eq!(repeater.requests(), [format!("127.0.0.1:{}", server.port())]);
    viewer.wait_for("document.getElementById('unencrypted').hidden").await;
    viewer.finish().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeater_in_mode_two_reaches_x11vnc() {
    let viewer = Viewer::start("repeater-2").await;
    let repeater = Repeater::start();
    let server = X11vnc::behind_repeater(&repeater, 1234);
    let settings = json!({
        "method": "repeater", "repeater_host": "127.0.0.1", "repeater_port": repeater.port(), "repeater_id": "1234",
    });
    viewer.site.set_target("vnc", server.port(), settings).await;
    assert_desktop_works(&viewer, server.desktop()).await;
    assert_eq!(repeater.requests(), ["ID:1234"]);
    viewer.finish().await;
}
