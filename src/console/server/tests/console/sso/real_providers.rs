//! Signing in with Chromium at SimpleSAMLphp and oidc-provider, which `scripts/setup identity` downloads. The
//! providers are on `localhost` and the console is on `127.0.0.1`, so the browser treats them as different sites.

use super::mock_provider::CLIENT_SECRET;
use super::{assert_audited, save_provider, test_provider};
use crate::support::driver::Driver;
use crate::support::node::World;
use crate::support::web::WebClient;
use elpis_test_devices::free_address;
use serde_json::json;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tokio::process::{Child, Command};

const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

fn tool(path: &str) -> PathBuf {
    let path = Path::new("../../../target/tools").join(path);
    path.canonicalize()
        .unwrap_or_else(|_| panic!("{} is missing; run scripts/setup identity", path.display()))
}

/// Starts a server, which is stopped on drop, and waits until it listens.
async fn spawn(command: &mut Command, address: SocketAddr, log: &Path) -> Child {
    let output = std::fs::File::create(log).unwrap();
    command.stdout(output.try_clone().unwrap()).stderr(output);
    let mut child = command.kill_on_drop(true).spawn().unwrap();
    let start = Instant::now();
    while tokio::net::TcpStream::connect(address).await.is_err() {
        let is_starting = child.try_wait().unwrap().is_none() && start.elapsed() < TIMEOUT;
        assert!(is_starting, "the server did not start: {}", std::fs::read_to_string(log).unwrap());
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    child
}

async fn start_simplesamlphp(dir: &Path, address: SocketAddr, url: &str, external_url: &str) -> Child {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_RSA_SHA256).unwrap();
    let certificate = rcgen::CertificateParams::default().self_signed(&key).unwrap();
    std::fs::write(dir.join("idp.key"), key.serialize_pem()).unwrap();
    std::fs::write(dir.join("idp.crt"), certificate.pem()).unwrap();
    let usr = tool("simplesamlphp/usr");
    let mut php = Command::new(usr.join("bin/php8.2"));
    php.args(["-n", "-d", "display_errors=0"]);
    for extension in ["dom", "xml", "mbstring", "ctype", "tokenizer", "simplexml"] {
        php.arg("-d").arg(format!("extension={}/lib/php/20220829/{extension}.so", usr.display()));
    }
    php.arg("-S").arg(address.to_string()).arg("-t").arg(usr.join("share/simplesamlphp/www"));
    php.env("LD_LIBRARY_PATH", usr.join(format!("lib/{}-linux-gnu", std::env::consts::ARCH)))
        .env("SIMPLESAMLPHP_CONFIG_DIR", Path::new("tests/console/sso/simplesamlphp").canonicalize().unwrap())
        .env("IDP_DIR", dir)
        .env("IDP_URL", url)
        .env("EXTERNAL_URL", external_url);
    spawn(&mut php, address, &dir.join("idp.log")).await
}

/// Sets the cluster's time to that of the real provider `corp`, and waits until it appears in the cookie of a sign-in.
async fn use_real_time(world: &World) {
    let now = jiff::Timestamp::now().as_second();
    *world.clock_shift_ms.lock().unwrap() = (now - world.now()) * 1_000;
    let (mut web, start) = (WebClient::open(world).await, Instant::now());
    loop {
        let response = web.get("/sso/corp/start?redirected=1").await;
        let started =
            response.header("set-cookie").split(['=', '.']).nth(1).and_then(|text| text.parse::<i64>().ok());
        if started.is_some_and(|started| (started - now).abs() < 100) {
            return;
        }
        assert!(start.elapsed() < TIMEOUT, "the console's time did not change: {}", response.text);
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn wait_for_element(driver: &Driver, css: &str) {
    let script = format!("return document.readyState == 'complete' && !!document.querySelector('{css}')");
    driver.wait_until(css, TIMEOUT, &script, |found| *found == true).await;
}

/// Waits until the browser shows `url`, and asserts that it is signed in as `user`.
async fn assert_signed_in(driver: &Driver, url: &str, user: &str) {
    driver.wait_until(url, TIMEOUT, "return location.href", |actual| *actual == url).await;
    let script = "fetch('/api/v1/session').then((response) => response.json()).then(arguments[0])";
    assert_eq!(driver.run_async(script).await["user"], user);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs SimpleSAMLphp; run make test-identity"]
async fn identity_saml_with_simplesamlphp() {
    let (world, address) = (World::start().await, free_address());
    let (console, idp) =
        (format!("https://{}", world.listen), format!("http://localhost:{}", address.port()));
    let _server = start_simplesamlphp(world.dir.path(), address, &idp, &console).await;
    for (name, attribute) in [
        ("corp", "uid"),
        ("assertion-only", "mail"),
        ("response-only", "cn"),
        ("sha1", ""),
        ("encrypted", ""),
    ] {
        let url = format!("{idp}/saml2/idp/metadata.php");
        let settings = json!({"external_url": console, "metadata_url": url, "name_attribute": attribute});
        save_provider(&world, name, "saml", settings, "").await;
    }
    use_real_time(&world).await;
    let steps = test_provider(&world, "corp").await;
    assert!(steps.len() >= 3 && steps.iter().all(|step| step.ok), "{steps:#?}");

    let driver = Driver::start("saml").await;
    driver.goto(&format!("{console}/agents")).await;
    driver.click("a[href^='/sso/corp/start']").await;
    wait_for_element(&driver, "#username").await;
    driver.fill("#username", "ana").await;
    driver.fill("#password", "test-password").await;
    driver.click("#submit_button").await;
    assert_signed_in(&driver, &format!("{console}/agents"), "ana").await;

    driver.goto(&format!("{console}/sso/assertion-only/start?next=/events")).await;
    assert_signed_in(&driver, &format!("{console}/events"), "ana@example.com").await;
    // This is what a tile on the provider's dashboard opens.
    let entity_id = format!("{console}/sso/response-only/metadata");
    driver.goto(&format!("{idp}/saml2/idp/SSOService.php?spentityid={entity_id}&RelayState=/agents")).await;
    assert_signed_in(&driver, &format!("{console}/agents"), "alopez").await;

    for (name, cause) in [("sha1", "SHA-1"), ("encrypted", "turn off assertion encryption")] {
        driver.goto(&format!("{console}/sso/{name}/start")).await;
        driver.wait_text("response was rejected").await;
        assert_audited(&world, cause).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs oidc-provider; run make test-identity"]
async fn identity_oidc_with_oidc_provider() {
    let (world, address) = (World::start().await, free_address());
    let console = format!("https://{}", world.listen);
    let mut node = Command::new("node");
    node.arg("tests/console/sso/oidc_provider.mjs").arg(tool("oidc-provider/node_modules/oidc-provider"));
    node.arg(address.port().to_string()).arg(format!("{console}/sso/corp/callback")).arg(CLIENT_SECRET);
    let _server = spawn(&mut node, address, &world.dir.path().join("idp.log")).await;
    let issuer = format!("http://localhost:{}", address.port());
    for (secret, is_ok) in [("wrong", false), (CLIENT_SECRET, true)] {
        let settings = json!({"external_url": console, "issuer": issuer, "client_id": "elpis"});
        save_provider(&world, "corp", "oidc", settings, secret).await;
        let steps = test_provider(&world, "corp").await;
        assert!(
            steps.last().is_some_and(|step| step.name == "Client credentials" && step.ok == is_ok),
            "{steps:#?}"
        );
    }
    use_real_time(&world).await;

    let driver = Driver::start("oidc").await;
    // The user starts at another address than the console's URL.
    driver.goto(&format!("https://localhost:{}/agents", world.listen.port())).await;
    driver.click("a[href^='/sso/corp/start']").await;
    wait_for_element(&driver, "#submit_button").await;
    driver.click("#submit_button").await;
    // This provider sends the name and the groups only from its userinfo endpoint.
    assert_signed_in(&driver, &format!("{console}/agents"), "ana").await;
}
