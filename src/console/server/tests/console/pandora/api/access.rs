//! Who may call the API, what happens to their passwords, and how operators find unsupported calls.

use super::{API_PASSWORD, DENIED, PASSWORD, PATH, Script, start};
use crate::accessibility::{check_page, load_axe};
use crate::api_tokens::{create_token, with_token};
use crate::graph_layers::take_screenshots;
use crate::pandora::support::{api, config};
use crate::second_factor::add_app;
use crate::support::console_process::{ConsoleProcess, elpis, wait_until};
use crate::support::driver::Driver;
use crate::support::node::World;
use crate::support::web::WebClient;
use elpis_test_devices::free_address;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const OK: &str = "OK,v7.0NG.776,PC240328";
const REFUSED: &str = "auth error";

async fn script_at(world: &World, host: u8) -> Script {
    Script::new(WebClient::open_from(world, host).await, "kim")
}

async fn wait_for_counts(world: &World, expected: &[&str]) {
    let sql = "SELECT name, id_user, address, calls FROM tpandora_call ORDER BY name";
    wait_until("the calls are counted", async || world.db.rows(sql).await.unwrap() == expected).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn needs_an_allowed_address_and_credentials_in_the_request() {
    let world = start().await;
    api(&world, "PATCH", "/pandora-api", json!({ "addresses": "127.0.0.0/30" })).await;
    assert_eq!(script_at(&world, 4).await.call("get test").await, REFUSED);
    let mut script = script_at(&world, 3).await;
    let form = format!("op=get&op2=test&{}", script.credentials);
    assert_eq!(script.web.post(PATH, &form).await.text, OK);
    let url = format!("{PATH}?{}&op=get", script.credentials);
    let part = "--b\r\ncontent-disposition: form-data; name=\"op2\"\r\n\r\ntest\r\n--b--\r\n";
    assert_eq!(
        script
            .web
            .send("POST", &url, part, &[("content-type", "multipart/form-data; boundary=b")])
            .await
            .text,
        OK
    );
    assert_eq!(script.web.send("HEAD", &url, "", &[]).await.status, 405);
    assert_eq!(script.web.send("GET", &url, "", &[("sec-fetch-site", "cross-site")]).await.status, 403);
    let response = script.send("get test").await;
    assert!(response.header("content-security-policy").starts_with("sandbox; default-src 'none'"));
    assert_eq!((response.header("referrer-policy"), response.header("set-cookie")), ("no-referrer", ""));

    let mut browser = WebClient::open(&world).await;
    assert_eq!(browser.post("/sign-in", &format!("name=kim&password={PASSWORD}")).await.status, 303);
    let test = format!("{PATH}?op=get&op2=test");
    assert_eq!(browser.get(&format!("{test}&apipass={API_PASSWORD}&user=kim")).await.text, REFUSED);

    add_app(&world, &mut browser).await;
    assert_eq!(script.call("get test").await, REFUSED);
    let token = create_token(&world, json!({ "name": "cron", "user": "kim" })).await;
    assert_eq!(with_token(&mut script.web, &token, "GET", &test, "").await.text, OK);
    assert_eq!(with_token(&mut script.web, "unknown", "GET", &test, "").await.text, REFUSED);
    script.credentials = format!("pass={token}");
    assert_eq!(script.call("get test").await, OK);

    api(&world, "PATCH", "/settings", json!({ "read_only_consoles": "n1" })).await;
    wait_until("the console is read-only", async || script.call("set delete_agent&id=none").await == DENIED)
        .await;
    api(&world, "PATCH", "/pandora-api", json!({ "enabled": false })).await;
    assert_eq!(script.send("get test").await.status, 404);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wrong_passwords_lock_an_address_out() {
    let world = start().await;
    api(&world, "PATCH", "/sign-in/settings", json!({ "user_failures": 3 })).await;
    for (host, name) in [(2, "pass"), (3, "apipass")] {
        let [a, b, c] = ["a", "b", "c"].map(|guess| format!("get test&{name}={guess}"));
        let mut script = script_at(&world, host).await;
        script
            .expect(&[("get test", OK), (&a, REFUSED), (&b, REFUSED), (&c, REFUSED), ("get test", REFUSED)])
            .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_outdated_script_is_listed_and_locks_nobody_out() {
    let world = start().await;
    let mut script = script_at(&world, 2).await;
    for outdated in ["get test&pass=old", "get test&apipass=old", "get test&user=lee"] {
        script.expect(&[(outdated, REFUSED); 25]).await;
        assert_eq!(script.call("get test").await, OK, "{outdated}");
    }
    wait_for_counts(&world, &["auth error||127.0.0.2|75"]).await;
    api(&world, "POST", "/users", json!({ "name": "lee", "role": "viewer", "password": PASSWORD })).await;
    assert_eq!(script.call("get test&user=lee").await, OK);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn passwords_reach_no_log_and_calls_have_the_rate_limit() {
    let (world, plain) = (start().await, free_address());
    let console =
        ConsoleProcess::start(&world, &["--redirect-listen", &plain.to_string(), "--api-rate-limit", "1"])
            .await;
    let (mut script, mut seen) = (Script::new(console.web().await, "kim"), String::new());
    script.create("set create_group&id=Shop&other=icon").await;
    seen += &script.call(&format!("get policies;pass={PASSWORD}")).await;
    seen += &script.call(&format!("get test&user={PASSWORD}")).await;
    for path in
        ["/pandora_console//include/api.php?", "/include/api.php?", "/pandora_console/include/api.php&"]
    {
        let response = script.web.get(&format!("{path}{}", script.credentials)).await;
        assert_eq!(response.status, 404, "{path}");
        seen += &format!("{:?}{}", response.headers, response.text);
    }
    wait_until("the port is open", async || TcpStream::connect(plain).await.is_ok()).await;
    let mut stream = TcpStream::connect(plain).await.unwrap();
    stream
        .write_all(
            format!("GET {PATH}?{} HTTP/1.1\r\nhost: localhost\r\n\r\n", script.credentials).as_bytes(),
        )
        .await
        .unwrap();
    stream.read_to_string(&mut seen).await.unwrap();
    assert!(seen.contains("HTTP/1.1 400") && seen.contains("needs HTTPS"), "{seen}");
    wait_for_counts(
        &world,
        &["auth error||127.0.0.1|1", "get policies|kim|127.0.0.1|1", "plain HTTP||127.0.0.1|1"],
    )
    .await;

    wait_until("the limit applies", async || {
        let response = script.send("get test").await;
        (response.status, response.header("retry-after")) == (429, "1")
    })
    .await;
    let audit = api(&world, "GET", "/audit?user=kim", Value::Null).await;
    assert_eq!(
        [&audit[0]["operation"], &audit[0]["means"], &audit[0]["address"]],
        ["group add", "api.php", "127.0.0.1"]
    );
    assert!(console.log().contains("api.php[redacted]"));
    seen += &format!(
        "{}{}{}",
        console.log(),
        api(&world, "GET", "/audit", Value::Null).await,
        config(&world).await
    );
    assert!(!seen.contains(PASSWORD) && !seen.contains(API_PASSWORD), "{seen}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_show_the_settings_and_the_latest_unsupported_calls() {
    let world = start().await;
    let old: Vec<String> =
        (1..=1000).map(|n| format!("('get old_{n}', 'kim', '127.0.0.1', 1, {n})")).collect();
    world.db.execute(&format!("INSERT INTO tpandora_call VALUES {}", old.join(","))).await.unwrap();
    script_at(&world, 1).await.call("get policies").await;
    let list = async || api(&world, "GET", "/pandora-api/unsupported", Value::Null).await;
    wait_until("the call is counted", async || list().await[0]["call"] == "get policies").await;
    assert_eq!(list().await.as_array().unwrap().last().unwrap()["call"], "get old_2");

    let console = ConsoleProcess::start(&world, &[]).await;
    for (line, expected) in [
        ("set --addresses 10.1.*", "10.1.*"),
        ("show", "true true 10.1.*"),
        ("unsupported --limit 1", "get policies kim 127.0.0.1 1"),
        ("clear", "cleared"),
        ("unsupported", "no unsupported calls"),
    ] {
        let mut command = elpis();
        command.arg("pandora-api").args(line.split(' ')).env("ELPIS_DEV_DIR", console.dir.path());
        let output = tokio::task::block_in_place(|| command.output()).unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(
            output.status.success() && Vec::from_iter(text.split_whitespace()).join(" ").contains(expected),
            "{line}: {text}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operator_enables_it_and_finds_the_scripts_to_change() {
    let (driver, world) = (Driver::start("pandora-api").await, World::start().await);
    let base = format!("https://{}", world.listen);
    driver.goto(&format!("{base}/settings/pandora-api")).await;
    driver.sign_in(&world.password().await).await;
    driver.wait_text("Allowed addresses").await;
    api(&world, "POST", "/users", json!({ "name": "kim", "role": "admin", "password": PASSWORD })).await;
    let mut script = script_at(&world, 7).await;
    assert_eq!(script.send("get test").await.status, 404);
    driver.click("#f-enabled").await;
    driver.fill("#f-password", API_PASSWORD).await;
    driver.click("main button.main").await;
    driver.wait_text("No unsupported calls").await;

    for call in ["set update_agent", "set update_agent", "get all_agents&other=||||3"] {
        assert_eq!(script.call(call).await, "This operation does not exist.");
    }
    wait_for_counts(
        &world,
        &["get all_agents with a policy|kim|127.0.0.7|1", "set update_agent|kim|127.0.0.7|2"],
    )
    .await;
    driver.goto(&format!("{base}/settings/pandora-api")).await;
    driver.wait_text("set update_agent").await;
    take_screenshots(&driver, "unsupported").await;
    assert_eq!(check_page(&driver, &load_axe(), 1440, "unsupported calls").await, Vec::<String>::new());
    driver.click("form[action$='/clear'] button").await;
    driver.wait_text("No unsupported calls").await;

    script.create("set create_group&id=<script>document.title='ran'</script>&other=icon").await;
    driver.goto(&format!("{base}{PATH}?op=get&op2=groups&return_type=csv&{}", script.credentials)).await;
    assert_eq!(
        driver.run("return [document.scripts.length, document.title, origin]").await,
        json!([1, "", "null"])
    );
}
