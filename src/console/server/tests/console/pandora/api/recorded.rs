//! Replays the recorded exchanges. docs/reference/pandora-api.md describes every difference that is allowed here.

use super::{OFFSET, PATH};
use crate::api_tokens::create_token;
use crate::pandora::support::{Pandora, api, case_file, expected};
use crate::push::start_data_server;
use crate::support::console_process::wait_until;
use crate::support::node::World;
use crate::support::web::{Response, WebClient};
use elpis_api::url_encode;
use serde_json::{Value, json};
use std::collections::HashMap;

/// When the exchanges were recorded.
const RECORDED_AT: i64 = 1_798_585_500;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Difference {
    /// A new object gets an ID above the offset.
    NewId,
    /// The source failed because of a defect. The exchange's note has the intended text.
    Defect,
    /// The source refused a request that Elpis carries out.
    Accepted,
    /// Rules in standby do not fire.
    NoFiredAlert,
    /// Paused checks, and the last contact in the source, do not count for an agent's status.
    ReportedStatus,
    /// The import has skipped a module.
    SkippedModule,
    /// Elpis has events of its own, and imports none from the future or of skipped modules.
    EventTotal,
    /// A downtime disables no agent, so its agents are listed.
    InDowntime,
    /// No agent and no module is listed twice.
    NoDuplicates,
    /// Events have no images.
    NoImages,
    /// The import has withheld a grant, so the test makes it and moves the subgroup that it must not cover.
    WithheldGrant,
    /// A sample from the future is refused, so the test sends it again at its time.
    FutureSample,
}

/// The differences, and the numbers of the exchanges that have them.
const DIFFERENCES: &[(Difference, &[usize])] = &[
    (Difference::NewId, &[49, 54, 56, 67, 68, 71, 76]),
    (Difference::Defect, &[17, 26]),
    (Difference::Accepted, &[52, 59]),
    (Difference::NoFiredAlert, &[11, 12, 13, 14, 15, 18]),
    (Difference::ReportedStatus, &[11, 14, 16]),
    (Difference::SkippedModule, &[23, 41]),
    (Difference::EventTotal, &[45]),
    (Difference::InDowntime, &[11]),
    (Difference::NoDuplicates, &[11, 16, 35]),
    (Difference::NoImages, &[43, 44, 48]),
    (Difference::WithheldGrant, &[20, 41, 42, 48]),
    (Difference::FutureSample, &[60]),
];

/// Selects each agent's ID with the status of its reported modules.
const REPORTED_STATUS: &str = "SELECT a.id_agente, COALESCE(ELT(MAX(FIELD(s.estado, 0, 3, 2, 1)), 0, 3, 2, 1), 5) FROM tagente a \
    LEFT JOIN tagente_modulo m ON m.id_agente=a.id_agente AND m.id_modulo=1 AND m.disabled=0 AND m.delete_pending=0 \
    LEFT JOIN tagente_estado s ON s.id_agente_modulo=m.id_agente_modulo GROUP BY a.id_agente";

struct Replay {
    source: Pandora,
    /// The IDs of the skipped modules, separated by commas.
    skipped: String,
    /// The last list of agents that was expected.
    agents: String,
    world: World,
    web: WebClient,
    /// The import leaves the administrator of Elpis unchanged, so these replace the recorded ones.
    password: String,
    token: String,
    /// The IDs of new objects, by their recorded IDs.
    ids: HashMap<String, String>,
}

impl Replay {
    async fn send(&mut self, exchange: &Value) -> Response {
        let parameters = exchange["params"].as_object().unwrap();
        let pair = |(name, value): (&String, &Value)| {
            let value = value.as_str().unwrap();
            let value = match name.as_str() {
                "pass" if parameters["user"] == "admin" => self.password.clone(),
                "id" | "other" => {
                    Vec::from_iter(value.split(';').map(|id| self.ids.get(id).map_or(id, String::as_str)))
                        .join(";")
                }
                _ => value.to_owned(),
            };
            format!("{name}={}", url_encode(&value))
        };
        let (query, bearer) =
            (Vec::from_iter(parameters.iter().map(pair)).join("&"), format!("Bearer {}", self.token));
        let headers = Vec::from_iter(exchange.get("headers").map(|_| ("authorization", bearer.as_str())));
        match exchange["method"] == "POST" {
            true => self.web.post(PATH, &query).await,
            false => self.web.send("GET", &format!("{PATH}?{query}"), "", &headers).await,
        }
    }

    /// Removes one difference between the expected body and the response.
    async fn allow(
        &mut self,
        difference: Difference,
        exchange: &Value,
        body: &mut String,
        response: &mut Response,
    ) {
        let split_id = |text: &str| text.matches(|c: char| c.is_ascii_digit()).collect::<String>();
        let new_id = split_id(&response.text).parse::<u64>().unwrap_or(0).max(OFFSET).to_string();
        match difference {
            Difference::NewId => {
                self.ids.insert(split_id(body), new_id.clone());
                *body = body.replace(&split_id(body), &new_id);
            }
            Difference::Accepted => *body = new_id,
            Difference::Defect => {
                let (_, text) = exchange["note"].as_str().unwrap().split_once("Intended: ").unwrap();
                let is_json = exchange["params"]["return_type"] == "json";
                *body =
                    if is_json { format!(r#"{{"type":"string","data":"{text}"}}"#) } else { text.to_owned() };
            }
            Difference::NoFiredAlert if exchange["params"].to_string().contains("alert_fired") => {
                *body = "No agents retrieved.".to_owned();
            }
            Difference::NoFiredAlert => {
                *body = body.replace(";100", ";1").replace(",100", ",1").replace(":100", ":1");
            }
            Difference::ReportedStatus if exchange["params"].to_string().contains("critical") => {
                *body = self
                    .agents
                    .split_inclusive('\n')
                    .filter(|row| row.ends_with(";1\n"))
                    .collect::<String>()
                    .replace(';', ",");
            }
            Difference::ReportedStatus => {
                let rows = self.source.db.rows(REPORTED_STATUS).await.unwrap();
                let statuses: HashMap<&str, &str> =
                    rows.iter().filter_map(|row| row.split_once('|')).collect();
                let replace = |row: &str| {
                    [row.rsplit_once(';').unwrap().0, ";", statuses[row.split_once(';').unwrap().0], "\n"]
                        .concat()
                };
                self.agents = body.lines().map(replace).collect();
                body.clone_from(&self.agents);
            }
            Difference::SkippedModule => {
                let sql =
                    format!("SELECT nombre FROM tagente_modulo WHERE id_agente_modulo IN ({})", self.skipped);
                let names = self.source.db.rows(&sql).await.unwrap();
                let is_skipped =
                    |row: &str| names.iter().any(|name| row.replace(' ', "&#x20;").contains(name));
                *body = body.split_inclusive('\n').filter(|row| !is_skipped(row)).collect();
            }
            Difference::EventTotal => {
                let own = self
                    .world
                    .db
                    .rows("SELECT 1 FROM tevent WHERE source NOT LIKE 'pandora:%'")
                    .await
                    .unwrap();
                let sql = format!(
                    "SELECT 1 FROM tevento WHERE id_agentmodule IN ({}) OR utimestamp>{RECORDED_AT}",
                    self.skipped
                );
                let skipped = self.source.db.rows(&sql).await.unwrap();
                *body = format!("{}\n", body.trim().parse::<usize>().unwrap() + own.len() - skipped.len());
            }
            Difference::InDowntime => {
                let ids = self
                    .source
                    .db
                    .rows("SELECT CONCAT(id_agente, ';') FROM tagente WHERE disabled=1 AND disabled_by_downtime=1")
                    .await
                    .unwrap();
                let rows = response.text.split_inclusive('\n');
                response.text = rows.filter(|row| !ids.iter().any(|id| row.starts_with(id))).collect();
            }
            Difference::NoDuplicates => {
                // The first row's ID and the last row's status remain.
                let mut rows: Vec<Vec<&str>> = body.lines().map(|line| line.split(';').collect()).collect();
                rows.dedup_by(|later, first| {
                    let last = first.len() - 1;
                    let is_same = later[1..last] == first[1..last];
                    first[last] = if is_same { later[last] } else { first[last] };
                    is_same
                });
                *body = rows.iter().map(|row| row.join(";") + "\n").collect();
            }
            Difference::NoImages => {
                let cells = body.split_inclusive(['"', ';', '\n']);
                *body = cells
                    .map(|cell| if cell.contains("/images") { &cell[cell.len() - 1..] } else { cell })
                    .collect();
            }
            Difference::WithheldGrant => {
                let grant = json!({ "role": "viewer", "group": "Web" });
                let groups = api(&self.world, "GET", "/groups", Value::Null).await;
                for group in
                    groups.as_array().unwrap().iter().filter(|group| group["parent"] == grant["group"])
                {
                    let path = format!("/groups/{}", url_encode(group["name"].as_str().unwrap()));
                    api(&self.world, "PATCH", &path, json!({ "parent": "" })).await;
                }
                let user = exchange["params"]["user"].as_str().unwrap();
                api(&self.world, "POST", &format!("/users/{user}/grant"), grant.clone()).await;
                let withheld = std::mem::replace(response, self.send(exchange).await).text;
                assert!(withheld.len() < response.text.len() && !withheld.contains("Web"), "{withheld}");
                api(&self.world, "POST", &format!("/users/{user}/revoke"), grant).await;
            }
            Difference::FutureSample => {
                assert!(response.text.contains("in the future"), "{}", response.text);
                *self.world.clock_shift_ms.lock().unwrap() += 600_000;
                wait_until("the sample is accepted", async || {
                    *response = self.send(exchange).await;
                    !response.text.contains("in the future")
                })
                .await;
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the recorded cases: make test-pandora"]
async fn responses_are_the_recorded_ones() {
    let world = World::start().await;
    let shift_ms = (RECORDED_AT - world.now()) * 1000;
    *world.clock_shift_ms.lock().unwrap() += shift_ms;
    let password = world.password().await;
    start_data_server(&world);
    api(&world, "PATCH", "/settings", json!({ "timezone": expected()["timezone"] })).await;
    let source = Pandora::dump(&world, "776").await;
    let report = source.import(&world).await;
    let skipped = report.of_kind("module").filter(|row| row["outcome"] == "skipped");
    // The source does not list deleted modules either, and their events are imported.
    let skipped = skipped.filter(|row| !row["notes"].to_string().contains("It was deleted"));
    let skipped = Vec::from_iter(skipped.map(|row| row["source_id"].as_str().unwrap())).join(",");
    api(&world, "PATCH", "/pandora-api", json!({ "enabled": true })).await;
    let token = create_token(&world, json!({ "name": "replay", "user": "admin" })).await;
    let mut replay = Replay {
        web: WebClient::open(&world).await,
        source,
        skipped,
        agents: String::new(),
        world,
        password,
        token,
        ids: HashMap::new(),
    };

    let (lines, mut identical, mut wrong) =
        (std::fs::read_to_string(case_file("api-exchanges.jsonl")).unwrap(), 0, Vec::new());
    for (number, line) in (1..).zip(lines.lines()) {
        let exchange: Value = serde_json::from_str(line).unwrap();
        let (mut body, mut response) =
            (exchange["body"].as_str().unwrap().to_owned(), replay.send(&exchange).await);
        identical += usize::from(response.text == body);
        for (difference, _) in DIFFERENCES.iter().filter(|(_, numbers)| numbers.contains(&number)) {
            wrong.extend((response.text == body).then(|| format!("{number} no longer needs {difference:?}")));
            replay.allow(*difference, &exchange, &mut body, &mut response).await;
        }
        let has_type =
            exchange["status"] == 500 || exchange["content_type"] == response.header("content-type");
        if response.status != 200 || !has_type || response.text != body {
            let same = body.chars().zip(response.text.chars()).take_while(|(a, b)| a == b).count();
            let rest = |text: &str| text.chars().skip(same.saturating_sub(60)).take(300).collect::<String>();
            wrong.push(format!(
                "{number}: {} {:?}\n  instead of {:?}",
                response.status,
                rest(&response.text),
                rest(&body)
            ));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert_eq!((identical, lines.lines().count()), (53, 81));
}
