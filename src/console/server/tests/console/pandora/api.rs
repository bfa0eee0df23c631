//! The API for scripts that were written for Pandora FMS.

mod access;
mod calls;
mod recorded;

use super::support::api;
use crate::sign_in::PASSWORD;
use crate::support::node::World;
use crate::support::web::{Response, WebClient};
use elpis_api::url_encode;
use serde_json::json;

const PATH: &str = "/pandora_console/include/api.php";
const API_PASSWORD: &str = "shared-Quince-58";
const DENIED: &str = "The user has not enough permissions for perform this action.";
/// What is added to the ID of an object that was not imported.
const OFFSET: u64 = 1_000_000_000;
const EVENT_OFFSET: u64 = 1_000_000_000_000;

/// Starts a console with the API enabled, and the administrator `kim`.
async fn start() -> World {
    let world = World::start().await;
    world.password().await;
    api(&world, "POST", "/users", json!({ "name": "kim", "role": "admin", "password": PASSWORD })).await;
    api(&world, "PATCH", "/pandora-api", json!({ "enabled": true, "password": API_PASSWORD })).await;
    world
}

struct Script {
    web: WebClient,
    credentials: String,
}

impl Script {
    fn new(web: WebClient, user: &str) -> Script {
        Script { web, credentials: format!("apipass={API_PASSWORD}&user={user}&pass={PASSWORD}") }
    }

    /// Makes a call such as `get groups&return_type=csv`, which is not encoded yet.
    async fn send(&mut self, call: &str) -> Response {
        let query = format!("op={}&other_mode=url_encode_separator_|", call.replacen(' ', "&op2=", 1));
        let pairs = query.split('&').map(|pair| pair.split_once('=').unwrap());
        let pairs: Vec<String> = pairs.map(|(name, value)| format!("{name}={}", url_encode(value))).collect();
        self.web.get(&format!("{PATH}?{}&{}", self.credentials, pairs.join("&"))).await
    }

    async fn call(&mut self, call: &str) -> String {
        let response = self.send(call).await;
        assert_eq!(response.status, 200, "{call}: {}", response.text);
        response.text
    }

    /// Makes a call that returns the ID of a new object.
    async fn create(&mut self, call: &str) -> u64 {
        let text = self.call(call).await;
        let range = if call.contains("create_event") { EVENT_OFFSET..1 << 53 } else { OFFSET..1 << 31 };
        text.parse::<u64>().ok().filter(|id| range.contains(id)).unwrap_or_else(|| panic!("{call}: {text}"))
    }

    /// Makes calls, and compares their responses.
    async fn expect(&mut self, cases: &[(&str, &str)]) {
        let mut wrong = Vec::new();
        for (call, expected) in cases {
            let text = self.call(call).await;
            wrong.extend((text != *expected).then(|| format!("{call}: {text:?} instead of {expected:?}")));
        }
        assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_events_of_a_deleted_check_neither_show_nor_confirm_its_secret() {
    let world = start().await;
    let deleted = "INSERT INTO tevent (id_group, utimestamp, event_type, event) \
        VALUES (0, UNIX_TIMESTAMP(), 'going_up_critical', 'Module ''tcp db:1 send hush'' is going to CRITICAL')";
    world.db.execute(deleted).await.unwrap();
    let mut script = Script::new(WebClient::open(&world).await, "kim");
    let events = script.call("get events&other=|||||||||db:1").await;
    assert!(events.contains("CRITICAL") && !events.contains("hush"), "{events}");
    script
        .expect(&[
            ("get events&other=|||||||||db:1|||total", "1"),
            ("get events&other=|||||||||hush", ""),
            ("get events&other=|||||||||hush|||total", "0"),
        ])
        .await;
}
