//! The text that scripts write, in a browser.

use crate::graph_interaction::hover;
use crate::graph_layers::start_with_outage;
use crate::support::driver::Driver;
use crate::support::node::World;
use crate::support::remote::RemoteSite;
use elpis_test_devices::Sshd;
use serde_json::json;

async fn open_in_spanish(name: &str, world: &World, path: &str) -> Driver {
    let driver = Driver::start(name).await;
    let browser = json!({ "userAgent": "Chrome", "acceptLanguage": "es-MX" });
    driver.devtools("Emulation.setUserAgentOverride", browser).await;
    driver.set_viewport(1440, 1100).await;
    driver.goto(&format!("https://{}{path}", world.listen)).await;
    driver.sign_in(&world.password().await).await;
    driver
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_graph_has_spanish_text_and_dates() {
    let (world, _) = start_with_outage().await;
    let driver = open_in_spanish("language-graph", &world, "/modules/20").await;
    hover(&driver, 0.5, "sin datos").await;
    driver.screenshot("tooltip").await;
    let time = driver.run("return document.querySelector('.graph-tooltip p').textContent").await;
    let month = time.as_str().unwrap().split(' ').nth(1).unwrap();
    assert!("ene feb mar abr may jun jul ago sept oct nov dic".contains(month), "{time}");

    let plurals = "elpisCatalog.messages.day = ['{count} día', '{count} días {{{+of}}}']; \
        return [1, 0, 1001].map(count => trn(count, 'day', 'days', { of: '{count}$&' }))";
    assert_eq!(driver.run(plurals).await, json!(["1 día", "0 días {{count}$&}", "1001 días {{count}$&}"]));
    assert_eq!(driver.console_errors().await, Vec::<String>::new());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_remote_session_is_shown_in_spanish_and_stored_in_english() {
    let site = RemoteSite::start().await;
    let sshd = Sshd::start_with(&["ed25519"], "PasswordAuthentication no\nKbdInteractiveAuthentication no");
    site.set_target("ssh", sshd.port(), json!({ "user": Sshd::USER })).await;
    let driver = open_in_spanish("language-remote", &site.world, "/remote/connect/1/ssh").await;
    driver.wait_in("#status", "requiere una clave privada").await;
    driver.fill("#key-text", &sshd.generate_user_key(&["-t", "ed25519"], "open sesame")).await;
    driver.click("#key-form button").await;
    driver.wait_in("#questions", "Frase de contraseña").await;
    driver.press("", "open sesame\u{e007}").await;
    driver.wait_in("#status", "Conectado a 127.0.0.1").await;
    driver.wait_in(".xterm-rows", Sshd::PROMPT.trim()).await;
    driver.press("", "echo log_file_gjy; exit 3\u{e007}").await;
    driver.wait_in("#ending-message", "El shell terminó con el estado 3.").await;
    driver.screenshot("ended").await;
    let sessions = site.api("GET", "/remote/sessions", json!(null)).await.to_string();
    assert!(sessions.contains("requires a private key"), "{sessions}");

    site.api("PATCH", "/settings", json!({ "remote_access": false })).await;
    driver.click("#reconnect").await;
    driver.wait_in("#ending-message", "El acceso remoto está desactivado").await;
}
