//! Playback of a recorded session.

use super::Viewer;
use crate::support::console_process::wait_until;
use crate::support::remote::GROUP;
use serde_json::json;

async fn seek(viewer: &Viewer, position: &str) {
    let script = format!(
        "const slider = document.getElementById('position'); slider.value = {position}; \
         slider.dispatchEvent(new Event('input'))"
    );
    viewer.driver.run(&script).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recorded_session_is_announced_and_can_be_played() {
    let viewer = Viewer::start("playback").await;
    let (driver, world) = (&viewer.driver, &viewer.site.world);
    viewer.site.api("PUT", &format!("/groups/{GROUP}/remote-recording"), json!({ "enabled": true })).await;
    let _telnetd = viewer.open_shell().await;
    driver.wait_in("#recorded", "This session is recorded").await;
    viewer.assert_shell_responds(41).await;
    viewer.enter("exit").await;
    driver.wait_in("#ending", "Session ended").await;
    let ended = "SELECT id FROM tremote_session WHERE ended > 0";
    wait_until("the session has ended", async || !world.db.rows(ended).await.unwrap().is_empty()).await;
    let id = world.db.rows(ended).await.unwrap().remove(0);
    let page = format!("https://{}/remote/sessions/{id}/play", world.listen);
    driver.goto(&page).await;
    viewer.wait_for_output("sum-42").await;
    viewer.check_appearance("playback").await;
    let download = "fetch(document.getElementById('download').href).then(r => r.text()).then(arguments[0])";
    assert!(driver.run_async(download).await.as_str().unwrap().contains("sum-42"));

    // A recording with a resize and an hour without output.
    let recording = [
        json!({ "version": 2, "width": 80, "height": 24 }),
        json!([0.1, "o", "early"]),
        json!([3600, "r", "40x10"]),
        json!([3600, "o", " late"]),
    ];
    let hex: String = recording
        .map(|line| format!("{line}\n"))
        .concat()
        .bytes()
        .map(|byte| format!("{byte:02x}"))
        .collect();
    world.db.execute("DELETE FROM tremote_recording WHERE position > 0").await.unwrap();
    world.db.execute(&format!("UPDATE tremote_recording SET data = X'{hex}'")).await.unwrap();
    world
        .db
        .execute(&format!("UPDATE tremote_session SET recording_bytes = {}", hex.len() / 2))
        .await
        .unwrap();
    driver.goto(&page).await;
    viewer.wait_for_output("late").await;
    driver.wait_in("#time", "1:00:00 of 1:00:00").await;
    viewer.wait_for("document.querySelector('.xterm-rows').children.length == 10").await;
    viewer.wait_for("document.getElementById('play').textContent == 'Play'").await;

    seek(&viewer, "60").await;
    viewer.wait_for("document.querySelector('.xterm-rows').innerText.trim() == 'early'").await;
    viewer.wait_for("document.querySelector('.xterm-rows').children.length == 24").await;
    // At normal speed, this position would not be reached before the timeout.
    driver.click("#skip-idle").await;
    driver.click("#speed [value='16']").await;
    driver.click("#play").await;
    viewer.wait_for("document.getElementById('position').value > 125").await;
    driver.click("#play").await;
    driver.wait_in("#play", "Play").await;
    assert!(!viewer.screen_text().await.contains("late"));
    seek(&viewer, "slider.max").await;
    viewer.wait_for_output("late").await;
    viewer.finish().await;
}
