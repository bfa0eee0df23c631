//! Tests who may see and replace the URL of a push check. `tests/tests/system/push.rs` covers the calls.

use crate::accessibility::{check_page, load_axe};
use crate::support::driver::Driver;
use crate::support::node::{World, socket_request};
use crate::support::web::WebClient;
use elpis_source_api::{
    FrameReader, Reading, ToDataServer, ToSource, VERSION, encode_frame, relay_socket_path,
};
use serde_json::Value;
use std::sync::{Arc, Mutex};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// Starts a data server that confirms every delivery, and returns the list of what it receives.
pub(crate) fn start_data_server(world: &World) -> Arc<Mutex<Vec<Reading>>> {
    let received = Arc::<Mutex<Vec<Reading>>>::default();
    let result = received.clone();
    let path = relay_socket_path(&world.dir.path().join("node.sock"));
    std::fs::create_dir_all(path.parent().unwrap()).unwrap();
    let listener = tokio::net::UnixListener::bind(path).unwrap();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (mut reader, mut writer) = stream.into_split();
            reader.read_u64().await.unwrap();
            let mut frames = FrameReader::new(reader);
            while let Ok(Some(message)) = frames.next::<ToDataServer<'static>>().await {
                let response = match message {
                    ToDataServer::Hello { .. } => ToSource::Welcome { version: VERSION },
                    ToDataServer::Readings { number, readings } => {
                        received.lock().unwrap().extend(readings.into_owned());
                        ToSource::Committed(number)
                    }
                    _ => ToSource::Accepting((0..4096).collect()),
                };
                writer.write_all(&encode_frame(&response).unwrap()).await.unwrap();
            }
        }
    });
    result
}

async fn add(world: &World, definition: &str) -> Value {
    let body = serde_json::json!({"check": definition, "agent": "db-1"}).to_string();
    let (status, text) = socket_request(&world.api_socket(), "POST", "/api/v1/checks", &body).await;
    assert_eq!(status, 201, "{text}");
    serde_json::from_str(&text).unwrap()
}

#[tokio::test]
async fn the_url_is_shown_only_on_request_and_ends_with_its_check() {
    let world = World::start().await;
    start_data_server(&world);
    let added = add(&world, "push schedule @daily").await;
    assert_eq!(add(&world, "push schedule @daily").await["url"], added["url"]);
    let (id, url) = (&added["id"], added["url"].as_str().unwrap());
    let path = &url[url.find("/push/").unwrap()..];
    let mut web = WebClient::signed_in(&world).await;
    for page in [format!("/modules/{id}"), format!("/modules/{id}/settings"), "/api/v1/audit".to_owned()] {
        let response = web.get(&page).await;
        assert!(
            response.status == 200 && !response.text.contains("elpis_push_"),
            "{page}: {}",
            response.text
        );
    }
    assert!(!world.db.rows("SELECT token FROM tpush_url").await.unwrap()[0].contains("elpis_push_"));
    assert_eq!(
        world.db.rows("SELECT COUNT(*) FROM taudit WHERE operation='check add'").await.unwrap(),
        ["3"]
    );

    let socket = world.api_socket();
    assert_eq!(web.get(path).await.text, "OK");
    assert_eq!(socket_request(&socket, "POST", &format!("/api/v1/modules/{id}/run"), "").await.0, 400);
    world.db.execute("UPDATE tagent_module SET disabled=1").await.unwrap();
    assert!(web.get(path).await.text.contains("disabled"));
    assert_eq!(socket_request(&socket, "DELETE", &format!("/api/v1/modules/{id}"), "").await.0, 200);
    assert_eq!(web.get(path).await.status, 404);

    let other = &add(&world, "ping 127.0.0.1").await["id"];
    assert_eq!(socket_request(&socket, "POST", &format!("/api/v1/checks/{other}/url"), "").await.0, 400);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_pages_of_a_job_are_accessible_on_a_phone() {
    let (driver, world) = (Driver::start("push").await, World::start().await);
    let id = &add(&world, "push schedule @daily").await["id"];
    driver.set_viewport(390, 844).await;
    driver.goto(&format!("https://{}/modules/{id}", world.listen)).await;
    driver.sign_in(&world.password().await).await;
    driver.wait_text("Show URL").await;
    assert_eq!(check_page(&driver, &load_axe(), 390, "job").await, [""; 0]);
    // The driver would scroll the button only as far as under the navigation bar.
    driver.run("document.querySelector('form[action$=url]').scrollIntoView({ block: 'center' })").await;
    driver.click("form[action$='/url'] button").await;
    driver.wait_in("#push-url", "/push/").await;
    assert_eq!(check_page(&driver, &load_axe(), 390, "URL").await, [""; 0]);
}
