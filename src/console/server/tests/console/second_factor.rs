//! Tests for second factors: authenticator apps, recovery codes, and passkeys in a real browser.

use crate::sign_in::{PASSWORD, advance_clock, api, audit_log, between, sign_in, signed_in, start, submit};
use crate::support::console_process::{ConsoleProcess, elpis, wait_until};
use crate::support::driver::Driver;
use crate::support::node::World;
use crate::support::web::{Response, WebClient};
use aws_lc_rs::hmac;
use serde_json::{Value, json};

const TOTP_PAGE: &str = "/account/factors/totp";
const VERIFY_PAGE: &str = "/sign-in/verify";

/// Computes the code for `offset_s` seconds from now as RFC 6238 describes, independently of the product's library.
fn totp(world: &World, key: &str, offset_s: i64) -> String {
    let digits = key.bytes().map(|c| if c.is_ascii_digit() { c - b'2' + 26 } else { c - b'A' });
    let bits: Vec<u8> = digits.flat_map(|digit| (0..5).rev().map(move |at| digit >> at & 1)).collect();
    let secret: Vec<u8> =
        bits.chunks(8).map(|bits| bits.iter().fold(0, |byte, bit| byte << 1 | bit)).collect();
    let step = (world.now() + *world.clock_shift_ms.lock().unwrap() / 1000 + offset_s) / 30;
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, &secret), &step.to_be_bytes());
    let at = usize::from(tag.as_ref()[19] & 15);
    let number = u32::from_be_bytes(tag.as_ref()[at..at + 4].try_into().unwrap()) & 0x7fff_ffff;
    format!("{:06}", number % 1_000_000)
}

fn recovery_codes(page: &Response) -> Vec<String> {
    between(&page.text, r#"id="recovery-codes">"#, "<").lines().map(str::to_owned).collect()
}

async fn offered_key(web: &mut WebClient) -> String {
    between(&web.get(TOTP_PAGE).await.text, r#"name="secret" value=""#, "\"").to_owned()
}

/// Adds an authenticator app, and returns its key and the recovery codes.
pub(crate) async fn add_app(world: &World, web: &mut WebClient) -> (String, Vec<String>) {
    let key = offered_key(web).await;
    let fields = format!("secret={key}&code={}&password={PASSWORD}", totp(world, &key, 0));
    (key, recovery_codes(&submit(web, TOTP_PAGE, TOTP_PAGE, &fields).await))
}

async fn verify(web: &mut WebClient, code: &str) -> Response {
    submit(web, VERIFY_PAGE, VERIFY_PAGE, &format!("code={code}&next=%2Fagents")).await
}

/// Signs in as kim with the password and `code`, and returns the status.
async fn sign_in_with(world: &World, code: &str) -> u16 {
    verify(&mut signed_in(world, "kim").await, code).await.status
}

async fn disabled_flag(world: &World) -> Vec<String> {
    world.db.rows("SELECT disabled FROM tuser WHERE id_user='kim'").await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn authenticator_app_is_confirmed_encrypted_and_required() {
    let world = start().await;
    let (mut web, mut other) = (signed_in(&world, "kim").await, signed_in(&world, "kim").await);
    let key = offered_key(&mut web).await;
    for (offset_s, password, status) in [(0, "wrong", 403), (120, PASSWORD, 400)] {
        let fields = format!("secret={key}&code={}&password={password}", totp(&world, &key, offset_s));
        let rejected = submit(&mut web, TOTP_PAGE, TOTP_PAGE, &fields).await;
        assert!(rejected.status == status && rejected.text.contains(&key), "{}", rejected.text);
    }
    let (key, codes) = add_app(&world, &mut web).await;
    assert_eq!((web.get("/").await.status, other.get("/").await.status), (200, 303));
    assert_eq!(disabled_flag(&world).await, ["2"], "earlier versions would skip the factor");
    for secret in [key.clone(), codes[0].clone(), codes[0].replace('-', "")] {
        assert_eq!(world.db.columns_containing(&secret).await.unwrap(), Vec::<String>::new());
    }
    assert!(
        world.db.credentials().await.unwrap().iter().any(|text| text.contains(&key)),
        "rotation must cover it"
    );

    // A pending session can only finish or sign out.
    let mut web = WebClient::open(&world).await;
    let response = web.post("/sign-in", &format!("name=kim&password={PASSWORD}&next=%2Fagents")).await;
    assert_eq!(response.header("location"), "/sign-in/verify?next=%2Fagents");
    for path in ["/", "/account", TOTP_PAGE, "/nowhere"] {
        assert!(web.get(path).await.header("location").starts_with(VERIFY_PAGE), "{path}");
    }
    for path in ["/api/v1/session", "/api/v1/agents", "/live/cluster"] {
        assert_eq!(web.get(path).await.status, 401, "{path}");
    }
    let replace = format!("password={PASSWORD}");
    assert_eq!(submit(&mut web, VERIFY_PAGE, "/account/factors/recovery-codes", &replace).await.status, 401);
    assert!(
        !web.get("/p/unknown").await.text.contains("Sign out"),
        "an error page must not show the user's layout"
    );
    assert_eq!(api(&world, "GET", "/sessions", Value::Null).await.as_array().unwrap().len(), 1);

    assert_eq!(verify(&mut web, &totp(&world, &key, 120)).await.status, 401);
    let (pending_cookie, code) = (web.cookie.clone(), totp(&world, &key, 30));
    assert_eq!(verify(&mut web, &code).await.header("location"), "/agents");
    assert_eq!(web.get("/agents").await.status, 200);
    web.cookie = pending_cookie;
    assert_eq!(web.get(VERIFY_PAGE).await.header("location"), "/sign-in", "the token must be replaced");
    assert_eq!(audit_log(&world, "sign in").await.last().unwrap(), "kim|0|signed in with password and totp");
    assert_eq!(sign_in_with(&world, &code).await, 401, "a code works once");

    let (mut cancelled, mut slow) = (signed_in(&world, "kim").await, signed_in(&world, "kim").await);
    assert_eq!(submit(&mut cancelled, VERIFY_PAGE, "/sign-out", "").await.header("location"), "/sign-in");
    advance_clock(&world, 601).await;
    assert_eq!(slow.get(VERIFY_PAGE).await.header("location"), "/sign-in");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recovery_codes_work_once_and_wrong_codes_cause_a_lockout() {
    let world = start().await;
    let mut web = signed_in(&world, "kim").await;
    let (_, old_codes) = add_app(&world, &mut web).await;
    let (_, codes_of_sam) = add_app(&world, &mut signed_in(&world, "sam").await).await;
    assert_eq!(sign_in_with(&world, &old_codes[0].to_uppercase()).await, 303);
    assert_eq!(sign_in_with(&world, &old_codes[0]).await, 401);
    assert!(web.get("/account").await.text.contains("9 unused codes"));
    let page = "/account/factors/recovery-codes";
    assert_eq!(submit(&mut web, page, page, "password=wrong").await.status, 403);
    let codes = recovery_codes(&submit(&mut web, page, page, &format!("password={PASSWORD}")).await);

    // Entering the password again does not reset the count.
    for wrong in [old_codes[1].as_str(), &codes_of_sam[0], "12345", "x"] {
        assert_eq!(sign_in_with(&world, wrong).await, 401, "{wrong}");
    }
    assert_eq!(sign_in_with(&world, &codes[0]).await, 429);
    let lockout = "kim|1|User kim (second factor) is locked out for 15 min after 5 failed attempts";
    assert_eq!(audit_log(&world, "lockout").await, [lockout]);
    api(&world, "POST", "/sign-in/unlock", json!({"user": "kim"})).await;
    assert_eq!(sign_in_with(&world, &codes[0]).await, 303);

    let mut pending = signed_in(&world, "kim").await;
    assert_eq!(api(&world, "DELETE", "/users/kim/factors", Value::Null).await["removed"], 1);
    assert_eq!((web.get("/").await.status, pending.get("/api/v1/agents").await.status), (303, 401));
    assert_eq!(disabled_flag(&world).await, ["0"]);
    assert_eq!(signed_in(&world, "kim").await.get("/").await.status, 200);

    // A new user of the same name inherits nothing.
    api(&world, "DELETE", "/users/sam", Value::Null).await;
    api(&world, "POST", "/users", json!({"name": "sam", "password": PASSWORD})).await;
    assert_eq!(signed_in(&world, "sam").await.get("/").await.status, 200);
    assert_eq!(world.db.rows("SELECT COUNT(*) FROM tuser_recovery_code").await.unwrap(), ["0"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn role_can_require_a_factor() {
    let world = start().await;
    api(
        &world,
        "POST",
        "/roles",
        json!({"name": "strict", "permissions": ["view"], "requires_second_factor": true}),
    )
    .await;
    api(&world, "PATCH", "/users/kim", json!({"role": "strict"})).await;
    let mut web = signed_in(&world, "kim").await;
    assert_eq!(web.get("/agents").await.header("location"), "/account");
    let refused = web.get("/api/v1/agents").await;
    assert!(refused.status == 403 && refused.text.contains("requires a second factor"), "{}", refused.text);
    assert!(web.get("/account").await.text.contains("Add a second factor."));
    add_app(&world, &mut web).await;
    assert_eq!(web.get("/agents").await.status, 200);

    let (page, mut sam) = ("/account/factors/1/remove", signed_in(&world, "sam").await);
    assert_eq!(submit(&mut sam, "/account", page, &format!("password={PASSWORD}")).await.status, 404);
    assert_eq!(submit(&mut web, page, page, "password=wrong").await.status, 403);
    assert_eq!(submit(&mut web, page, page, &format!("password={PASSWORD}")).await.status, 303);
    assert_eq!(web.get("/agents").await.header("location"), "/account");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn external_user_has_no_password_and_needs_a_recent_sign_in() {
    let world = start().await;
    let mut web = signed_in(&world, "kim").await;
    world
        .db
        .execute("UPDATE tuser SET password='', provider='corp', disabled=2 WHERE id_user='kim'")
        .await
        .unwrap();
    world.db.execute("UPDATE tsession SET method='corp'").await.unwrap();
    assert!(!web.wait_for("/account", "you have no password here").await.contains("Current password"));
    assert_eq!(
        submit(&mut web, "/account", "/account", "current=&new=battery-staple&again=battery-staple")
            .await
            .status,
        409
    );
    assert_eq!(sign_in(&mut WebClient::open(&world).await, "kim", "").await.status, 401);
    add_app(&world, &mut web).await;
    advance_clock(&world, 601).await;
    let page = "/account/factors/1/remove";
    let refused = submit(&mut web, page, page, "").await;
    assert!(refused.status == 403 && refused.text.contains("sign out and in again"), "{}", refused.text);
}

/// Runs a command against a console process, and returns its output.
pub(crate) async fn run_cli(console: &ConsoleProcess, arguments: &str) -> String {
    let mut command = elpis();
    command.arg("--dir").arg(console.dir.path()).args(arguments.split(' '));
    let output = tokio::task::spawn_blocking(move || command.output().unwrap()).await.unwrap();
    assert!(output.status.success(), "{arguments}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_console_and_its_commands_share_codes_lockouts_and_sessions() {
    let world = World::start().await;
    let other = ConsoleProcess::start(&world, &[]).await;
    api(&world, "POST", "/users", json!({"name": "kim", "password": PASSWORD})).await;
    run_cli(&other, "sign-in set --user-failures 3").await;
    assert!(run_cli(&other, "sign-in --json").await.contains(r#""3""#));
    let (key, _) = add_app(&world, &mut signed_in(&world, "kim").await).await;

    // The sign-in begins on one console and ends on the other, after which neither accepts the code.
    let (mut web, mut there, code) =
        (signed_in(&world, "kim").await, other.web().await, totp(&world, &key, 30));
    there.cookie.clone_from(&web.cookie);
    assert_eq!(verify(&mut there, &code).await.status, 303);
    assert_eq!([sign_in_with(&world, &code).await, sign_in_with(&world, &code).await], [401, 401]);
    web.cookie.clone_from(&there.cookie);
    sign_in(&mut there, "kim", PASSWORD).await;
    assert_eq!([verify(&mut there, &code).await.status, sign_in_with(&world, &code).await], [401, 429]);
    assert!(run_cli(&other, "user lockouts kim").await.contains("second factor"));
    assert!(run_cli(&other, "user unlock kim").await.starts_with("unlocked"));

    let sessions = run_cli(&other, "session list --user kim").await;
    let id = sessions.lines().find(|line| line.contains("totp")).unwrap().split_whitespace().next().unwrap();
    assert_eq!(web.get("/api/v1/session").await.status, 200);
    assert!(run_cli(&other, &format!("session end {id}")).await.contains("1 session of kim ended"));
    let ended = std::time::Instant::now();
    wait_until("the session has ended", async || {
        let is_late = ended.elapsed().as_secs() >= 2;
        let has_ended = web.get("/api/v1/session").await.status == 401;
        assert!(has_ended || !is_late, "the session is still valid after 2 seconds");
        has_ended
    })
    .await;
    assert!(run_cli(&other, "user reset-factors kim").await.contains("1 second factor of kim removed"));
    assert!(run_cli(&other, "session end --user kim").await.contains("0 sessions"));
}

/// Checks that the page fits in both themes at desktop and phone width, and saves screenshots.
async fn check_appearance(driver: &Driver, name: &str) {
    for (width, height, theme) in [(390, 844, "dark"), (1360, 1100, "light")] {
        driver.set_viewport(width, height).await;
        driver.set_color_scheme(theme).await;
        let page_width = driver.run("return document.documentElement.scrollWidth").await;
        assert!(page_width.as_u64().unwrap() <= u64::from(width), "{name}: {page_width} px");
        driver.screenshot(&format!("{name}-{theme}")).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn passkey_is_added_and_used_in_a_browser() {
    let driver = Driver::start("second-factor").await;
    let world = World::start().await;
    let password = world.password().await;
    api(
        &world,
        "PATCH",
        "/sign-in/settings",
        json!({"notice": "Authorized use only.\nCall 555-0100 for help."}),
    )
    .await;
    let (by_name, by_address) =
        (format!("https://localhost:{}", world.listen.port()), format!("https://{}", world.listen));
    driver.add_authenticator().await;
    driver.goto(&format!("{by_address}/account/factors/passkey")).await;
    check_appearance(&driver, "sign-in").await;
    driver.sign_in(&password).await;
    driver.wait_text("Passkeys need a host name").await;
    for (path, name) in [(TOTP_PAGE, "totp"), ("/settings/sign-in", "settings")] {
        driver.goto(&format!("{by_address}{path}")).await;
        check_appearance(&driver, name).await;
    }

    driver.goto(&format!("{by_name}/account/factors/passkey")).await;
    driver.sign_in(&password).await;
    driver.wait_text("The passkey will work only").await;
    driver.fill("input[name=name]", "Work laptop").await;
    driver.fill("input[name=password]", "wrong").await;
    driver.click("main button.main").await;
    driver.wait_text("The current password is incorrect").await;
    check_appearance(&driver, "add-passkey").await;
    driver.run("document.querySelector('input[name=password]').value = ''").await;
    driver.fill("input[name=password]", &password).await;
    driver.click("main button.main").await;
    driver.wait_text("Save your recovery codes").await;
    check_appearance(&driver, "recovery-codes").await;

    driver.goto(&format!("{by_address}/account")).await;
    driver.sign_in(&password).await;
    driver.wait_text("open the console at localhost").await;

    driver.goto(&format!("{by_name}/sign-in?next=/account")).await;
    driver.sign_in(&password).await;
    driver.wait_text("Use a passkey").await;
    check_appearance(&driver, "verify").await;
    let keep_response = "const submit = HTMLFormElement.prototype.submit; HTMLFormElement.prototype.submit = \
        function () { sessionStorage.response = this.credential.value; submit.call(this) }";
    driver.run(keep_response).await;
    driver.click("button.main").await;
    driver.wait_text("with password and passkey").await;
    check_appearance(&driver, "account").await;
    let used = world.db.rows("SELECT name, host, last_used>0 FROM tuser_factor").await.unwrap();
    assert_eq!(used, ["Work laptop|localhost|1"]);

    // The response is valid neither without a challenge nor for another one.
    let response = driver.run("return sessionStorage.response").await;
    let replay = format!("credential={}", elpis_api::url_encode(response.as_str().unwrap()));
    let mut web = WebClient::open(&world).await;
    sign_in(&mut web, "admin", &password).await;
    assert_eq!(submit(&mut web, VERIFY_PAGE, VERIFY_PAGE, &replay).await.status, 400);
    assert_eq!(submit(&mut web, VERIFY_PAGE, "/sign-in/passkey", "").await.status, 200);
    assert_eq!(world.db.rows("SELECT COUNT(*) FROM tsession WHERE challenge<>''").await.unwrap(), ["1"]);
    let rejected = submit(&mut web, VERIFY_PAGE, VERIFY_PAGE, &replay).await;
    assert!(rejected.status == 401 && rejected.text.contains("not accepted"), "{}", rejected.text);

    for _ in 0..10 {
        sign_in(&mut web, "admin", "wrong").await;
    }
    driver.goto(&format!("{by_name}/settings/sessions?user=admin")).await;
    driver.wait_text("Unlock").await;
    check_appearance(&driver, "sessions").await;
    driver.click(".item-list button").await;
    driver.wait_text("None at the moment").await;
}
