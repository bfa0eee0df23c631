//! SSH and Telnet sessions.

use super::{CTRL, CTRL_SHIFT, ENTER, F6, Viewer};
use elpis_test_devices::Sshd;
use serde_json::json;

/// Returns an expression for the terminal's cell whose text is `text`.
fn cell(text: &str) -> String {
    format!(
        "[...document.querySelectorAll('.xterm-rows span')].find(span => span.textContent.trim() == '{text}')"
    )
}

/// Clicks the start of the text that has a cell of its own.
async fn click_cell(viewer: &Viewer, text: &str, count: usize) {
    viewer.wait_for(&format!("{} != null", cell(text))).await;
    let script =
        format!("const box = {}.getBoundingClientRect(); return [box.x + 9 | 0, box.y + 6 | 0]", cell(text));
    let point = viewer.driver.run(&script).await;
    viewer.driver.click_at(point[0].as_i64().unwrap(), point[1].as_i64().unwrap(), count).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ssh_prompts_for_the_login_and_stops_at_a_changed_host_key() {
    let viewer = Viewer::start("ssh").await;
    let banner = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&banner, "<b>Authorized use only</b>\n").unwrap();
    // The server runs as another user.
    std::fs::set_permissions(&banner, std::os::unix::fs::PermissionsExt::from_mode(0o644)).unwrap();
    let mut sshd = Sshd::start_with(&["ed25519"], &format!("Banner {}", banner.path().display()));
    let (driver, pinned) = (&viewer.driver, sshd.host_key_fingerprint());
    viewer.site.set_target("ssh", sshd.port(), json!({})).await;
    viewer.open("ssh").await;
    viewer.answer("User name", Sshd::USER).await;
    driver.wait_in("#questions", "Password").await;
    driver.wait_in("#notices", &pinned).await;
    driver.wait_in("#notices", "<b>Authorized use only</b>").await;
    assert_eq!(driver.run("return document.activeElement.type").await, "password");
    viewer.check_appearance("prompt").await;
    viewer.answer("Password", Sshd::PASSWORD).await;
    viewer.wait_for_output(Sshd::PROMPT.trim()).await;
    viewer.assert_shell_responds(41).await;
    viewer.wait_for("document.getElementById('unencrypted').hidden").await;

    viewer.enter("exit").await;
    driver.wait_in("#ending", "Session ended").await;
    assert!(viewer.screen_text().await.contains("sum-42"), "the last output stays visible");
    sshd.restart_with_new_host_key();
    driver.click("#reconnect").await;
    driver.wait_in("#ending-title", "host key has changed").await;
    driver.wait_in("#pinned-key", &pinned).await;
    driver.wait_in("#presented-key", &sshd.host_key_fingerprint()).await;
    driver.wait_in("#ending-advice", "Connect tab").await;
    viewer.check_appearance("changed-key").await;
    viewer.finish().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ssh_logs_in_with_a_key_from_a_file_or_pasted() {
    let viewer = Viewer::start("key").await;
    // This server never prompts, so the form for a key opens at once.
    let sshd = Sshd::start_with(&["ed25519"], "PasswordAuthentication no\nKbdInteractiveAuthentication no");
    let driver = &viewer.driver;
    viewer.site.set_target("ssh", sshd.port(), json!({ "user": Sshd::USER })).await;
    viewer.open("ssh").await;
    driver.wait_in("#status", "requires a private key").await;
    assert_eq!(driver.run("return document.getElementById('ending').hidden").await, true);
    let (public, private) =
        (tempfile::NamedTempFile::new().unwrap(), tempfile::NamedTempFile::new().unwrap());
    std::fs::write(&public, "ssh-ed25519 AAAA operator").unwrap();
    driver.fill("#key-file", public.path().to_str().unwrap()).await;
    driver.wait_in("#key-error", "This is a public key").await;
    assert_eq!(driver.run("return document.getElementById('prompt').hidden").await, true);
    viewer.check_appearance("key").await;
    std::fs::write(&private, sshd.private_key()).unwrap();
    driver.fill("#key-file", private.path().to_str().unwrap()).await;
    viewer.wait_for("document.getElementById('key-text').value != ''").await;
    driver.click("#key-form button").await;
    viewer.wait_for_output(Sshd::PROMPT.trim()).await;
    viewer.assert_shell_responds(1).await;
    assert_eq!(driver.run("return document.getElementById('key-text').value").await, "");

    driver.click("#disconnect").await;
    driver.click("#reconnect").await;
    driver.wait_in("#status", "requires a private key").await;
    assert_eq!(driver.run("return document.getElementById('ending').hidden").await, true);
    driver.fill("#key-text", &sshd.generate_user_key(&["-t", "ed25519"], "open sesame")).await;
    driver.click("#key-form button").await;
    viewer.answer("Passphrase", "open sesame").await;
    driver.wait_in("#status", "Connected to").await;
    viewer.assert_shell_responds(2).await;
    viewer.finish().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn telnet_shows_colours_wide_characters_and_full_screen_programs() {
    let viewer = Viewer::start("telnet").await;
    let (_telnetd, driver) = (viewer.open_shell().await, &viewer.driver);
    driver.wait_in("#unencrypted", "including passwords").await;
    viewer.assert_shell_responds(41).await;
    let clipped_pixels = "const row = document.querySelector('.xterm-rows > div'), text = new Range(); \
        text.selectNode(row.firstChild.firstChild); \
        const { fontSize, fontFamily } = getComputedStyle(row), canvas = new OffscreenCanvas(1, 1).getContext('2d'); \
        canvas.font = `${fontSize} ${fontFamily}`; \
        const glyph = canvas.measureText('_'), baseline = text.getBoundingClientRect().top + glyph.fontBoundingBoxAscent; \
        return Math.max(0, baseline + glyph.actualBoundingBoxDescent - row.getBoundingClientRect().bottom)";
    assert_eq!(driver.run(clipped_pixels).await, 0, "the rows cut off underscores");

    viewer.enter(r"printf '\033[38;2;250;200;1;48;2;3;20;90mtrue\033[0m \033[32mgreen\033[0m\n'").await;
    let style = |text: &str| format!("getComputedStyle({} ?? document.body)", cell(text));
    viewer.wait_for(&format!("{}.color == 'rgb(250, 200, 1)'", style("true"))).await;
    viewer.wait_for(&format!("{}.backgroundColor == 'rgb(3, 20, 90)'", style("true"))).await;
    viewer.wait_for(&format!("{}.color == 'rgb(78, 154, 6)'", style("green"))).await;

    // A wide character takes two columns, so overwriting the sixth column replaces the x.
    viewer.set_clipboard(r"printf 'ñ漢😀xy\033[6GZ\n'").await;
    driver.click("#paste").await;
    viewer.wait_for_output("6GZ").await;
    viewer.enter("").await;
    viewer.wait_for_output("ñ漢😀Zy").await;
    viewer.check_appearance("terminal").await;

    viewer.enter(r"printf '\033[?1049h\033[5;9Hfull-%s' screen; read x; printf '\033[?1049l'").await;
    viewer.wait_for_output("full-screen").await;
    assert!(!viewer.screen_text().await.contains("sum-42"));
    viewer.enter("").await;
    viewer.wait_for_output("sum-42").await;

    // The device learns the new size.
    let rows = "document.querySelector('.xterm-rows').children.length";
    let before = driver.run(&format!("return {rows}")).await;
    driver.set_viewport(900, 600).await;
    viewer.wait_for(&format!("{rows} < {before}")).await;
    let after = driver.run(&format!("return {rows}")).await;
    viewer.enter("echo rows-$(stty size)").await;
    viewer.wait_for_output(&format!("rows-{after}")).await;

    // This is more than twice what the console sends without an acknowledgement.
    viewer.enter(r"head -c 1200000 /dev/zero | tr '\0' x; echo; echo end-$((1+1))").await;
    viewer.wait_for_output("end-2").await;

    driver.press(CTRL_SHIFT, F6).await;
    assert_eq!(driver.run("return document.activeElement.id").await, "disconnect");
    driver.press("", ENTER).await;
    driver.wait_in("#ending", "You disconnected").await;
    viewer.finish().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_user_controls_the_clipboard_and_links() {
    let viewer = Viewer::start("clipboard").await;
    let (_telnetd, driver) = (viewer.open_shell().await, &viewer.driver);
    viewer.enter(r"printf '\033[1mfirst\033[0m\n\033[1msecond\033[0m\n\033[1mthird\033[0m\n'").await;
    click_cell(&viewer, "first", 2).await;
    driver.press(CTRL_SHIFT, "c").await;
    viewer.wait_for_clipboard("first").await;
    click_cell(&viewer, "second", 2).await;
    driver.press(CTRL, "c").await;
    viewer.wait_for_clipboard("second").await;
    click_cell(&viewer, "third", 2).await;
    driver.click("#copy").await;
    viewer.wait_for_clipboard("third").await;

    viewer.enter(r"printf '\033]52;c;ZGV2aWNl\a'").await;
    viewer.assert_shell_responds(1).await;
    assert_eq!(viewer.clipboard().await, "third");

    viewer.enter(r"printf '\033]8;;%s\a%s\033]8;;\a\n' mailto:a mail https://localhost/ web").await;
    driver.run("window.asked = []; window.confirm = text => { asked.push(text); return false }").await;
    click_cell(&viewer, "mail", 1).await;
    click_cell(&viewer, "web", 1).await;
    viewer.wait_for("asked.length == 1 && asked[0].endsWith('https://localhost/')").await;

    // Pasted text cannot end bracketed paste early.
    viewer.enter(r"printf '\033[?2004hready-%s\n' 1; cat -v").await;
    viewer.wait_for_output("ready-1").await;
    viewer.set_clipboard("one\x1b[201~two").await;
    driver.press(CTRL_SHIFT, "v").await;
    viewer.wait_for_output("^[[200~one[201~two^[[201~").await;

    // The buttons for a phone.
    driver.set_viewport(390, 844).await;
    viewer.enter("").await;
    for key in ["escape", "up", "left"] {
        driver.click(&format!("#extra-keys [value={key}]")).await;
    }
    viewer.wait_for_output("^[^[[A^[[D").await;
    driver.click("#extra-keys [value=interrupt]").await;
    viewer.wait_for("document.querySelector('.xterm-rows').innerText.trimEnd().endsWith('device>')").await;
    viewer.assert_shell_responds(2).await;
    viewer.finish().await;
}
