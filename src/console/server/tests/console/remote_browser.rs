//! The session and playback pages in Chromium, with the real gateway and real servers on loopback.

mod failures;
mod playback;
mod terminal;
mod vnc;

use crate::accessibility::{check_page, load_axe};
use crate::support::driver::Driver;
use crate::support::remote::RemoteSite;
use crate::support::web::WebClient;
use elpis_test_devices::Telnetd;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::time::Duration;

// WebDriver's codes for special keys.
const ENTER: &str = "\u{e007}";
const CTRL: &str = "\u{e009}";
const CTRL_SHIFT: &str = "\u{e009}\u{e008}";
const F6: &str = "\u{e036}";

const TIMEOUT: Duration = Duration::from_secs(60);
const DESKTOP: (u32, u32) = (1280, 800);

fn require_libraries() {
    if let Err(reason) = &elpis_browser_libraries::LIBRARIES {
        panic!("the build has no browser libraries: {reason}; build again where npm can download them");
    }
}

/// A browser that is signed in to a site with remote access.
struct Viewer {
    driver: Driver,
    site: RemoteSite,
}

impl Viewer {
    async fn start(name: &str) -> Viewer {
        require_libraries();
        let driver = Driver::start(&format!("remote-{name}")).await;
        let site = RemoteSite::start().await;
        driver.set_viewport(DESKTOP.0, DESKTOP.1).await;
        driver.allow_clipboard().await;
        driver.goto(&format!("https://{}/keys", site.world.listen)).await;
        driver.sign_in(&site.world.password().await).await;
        driver.wait_text("Times are in").await;
        Viewer { driver, site }
    }

    async fn open(&self, protocol: &str) {
        self.open_at(self.site.world.listen, protocol).await;
    }

    async fn open_at(&self, console: SocketAddr, protocol: &str) {
        self.driver.goto(&format!("https://{console}/remote/connect/1/{protocol}")).await;
    }

    /// Starts a Telnet server, connects to it, and waits for its shell.
    async fn open_shell(&self) -> Telnetd {
        let telnetd = Telnetd::start();
        self.site.set_target("telnet", telnetd.port(), json!({})).await;
        self.open("telnet").await;
        self.wait_for_output(Telnetd::PROMPT.trim()).await;
        telnetd
    }

    /// Waits until `expression` is true in the page.
    async fn wait_for(&self, expression: &str) {
        self.driver
            .wait_until(expression, TIMEOUT, &format!("return {expression}"), |value| *value == true)
            .await;
    }

    async fn wait_for_output(&self, text: &str) {
        let script = "return document.querySelector('.xterm-rows')?.innerText ?? ''";
        let shows_text = |screen: &Value| screen.as_str().is_some_and(|screen| screen.contains(text));
        self.driver.wait_until(&format!("the terminal shows {text}"), TIMEOUT, script, shows_text).await;
    }

    async fn screen_text(&self) -> String {
        let text = self.driver.run("return document.querySelector('.xterm-rows').innerText").await;
        text.as_str().unwrap().to_owned()
    }

    /// Types a line into the focused element.
    async fn enter(&self, line: &str) {
        self.driver.press("", &format!("{line}{ENTER}")).await;
    }

    /// Waits for a prompt with this label, and answers it.
    async fn answer(&self, label: &str, response: &str) {
        self.driver.wait_in("#questions", label).await;
        self.enter(response).await;
    }

    /// Checks that input reaches the shell and its output appears. The output differs from the echo of the command.
    async fn assert_shell_responds(&self, number: u32) {
        self.enter(&format!("echo sum-$(({number}+1))")).await;
        self.wait_for_output(&format!("sum-{}", number + 1)).await;
    }

    async fn set_clipboard(&self, text: &str) {
        let script = format!(
            "navigator.clipboard.writeText({}).then(() => true, String).then(arguments[0])",
            json!(text)
        );
        assert_eq!(self.driver.run_async(&script).await, true);
    }

    async fn clipboard(&self) -> Value {
        self.driver.run_async("navigator.clipboard.readText().catch(String).then(arguments[0])").await
    }

    async fn wait_for_clipboard(&self, text: &str) {
        let script = "return navigator.clipboard.readText()";
        self.driver
            .wait_until(&format!("the clipboard has {text}"), TIMEOUT, script, |value| value == text)
            .await;
    }

    /// Checks the page's accessibility and width in both themes, on a phone and on a desktop.
    async fn check_appearance(&self, name: &str) {
        let (axe, mut findings) = (load_axe(), Vec::new());
        for (width, height) in [(390, 844), DESKTOP] {
            self.driver.set_viewport(width, height).await;
            for theme in ["dark", "light"] {
                self.driver.set_color_scheme(theme).await;
                let label = format!("{name}-{width}-{theme}");
                findings.extend(check_page(&self.driver, &axe, width, &label).await);
                if std::env::var_os("ELPIS_PICTURES").is_some() {
                    self.driver.screenshot(&label).await;
                }
            }
        }
        assert!(findings.is_empty(), "{}", findings.join("\n"));
    }

    /// Closes the browser, which must not have logged an error or a violation of the content security policy.
    async fn finish(self) {
        assert_eq!(self.driver.console_errors().await, Vec::<String>::new());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_viewer_loads_the_libraries_and_its_policy_stays_strict() {
    let site = RemoteSite::start().await;
    let mut web = WebClient::signed_in(&site.world).await;
    let other = web.get("/agents").await;
    assert!(!other.text.contains("/static/remote/"));
    let policy = other.header("content-security-policy");
    let (ssh, vnc) = (web.get("/remote/connect/1/ssh").await, web.get("/remote/connect/1/vnc").await);
    assert_eq!(ssh.header("content-security-policy"), policy);
    assert_eq!(
        vnc.header("content-security-policy"),
        policy.replace("img-src 'self'", "img-src 'self' data:")
    );
    assert!(
        ssh.text.contains(r#"data-refresh="0""#) && !ssh.text.contains("data-stream"),
        "live updates are off"
    );
    for path in [
        "/remote/connect/1/rdp",
        "/remote/connect/99/ssh",
        "/remote/sessions/1/play",
        "/static/remote/0/dom.js",
    ] {
        assert_eq!(web.get(path).await.status, 404, "{path}");
    }

    require_libraries();
    let licences = web.get(ssh.text.split('"').find(|part| part.ends_with("/licences.txt")).unwrap()).await;
    assert!(licences.text.contains("@novnc/novnc") && licences.text.contains("@xterm/xterm"));
    assert!(licences.header("cache-control").contains("immutable"));
}
