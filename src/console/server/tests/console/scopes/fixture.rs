//! A site with two teams. The users under test have the group Databases (ID 8), with agent 1 and its modules 20 to 39.
//! Everything that belongs to the other team contains [`MARKER`] and, where IDs are numbers, has [`OUTSIDE_ID`].

use crate::support::fixtures;
use crate::support::node::{World, socket_request};
use crate::support::web::{Response, WebClient};
use serde_json::{Value, json};

pub(super) const MARKER: &str = "zqx";
pub(super) const OUTSIDE_ID: &str = "700001";
pub(super) const MISSING_ID: &str = "799999";
pub(super) const GROUP: &str = "Databases";
const PASSWORD: &str = "correct-horse-battery-7";

/// The other team's monitoring data. Its group is a sibling of Databases, and its agents are the parent and
/// the child of agent 1.
const ROWS: &str = "SET @now=UNIX_TIMESTAMP();
    INSERT INTO tgroup (id_group, name, parent) VALUES (700002, 'zqx-ancestor', 0), (700001, 'zqx-group', 700002);
    UPDATE tgroup SET parent=700002 WHERE id_group=8;
    UPDATE tevent SET id_group=IF(id_agent=1, 8, 12);
    INSERT INTO tagent (id_agent, name, alias, address, comments, custom_id, os_version, id_group, id_parent, last_contact, shard)
    VALUES (700001, 'zqx-agent', 'zqx-alias', 'zqx.example', 'zqx comment', 'zqx-id', 'zqx-os', 700001, 0, @now, 1),
    (700002, 'zqx-child', 'db-001', 'zqx-child.example', '', '', '', 700001, 1, @now, 2);
    UPDATE tagent SET id_parent=700001 WHERE id_agent=1;
    INSERT INTO tagent_count (id_agent, normal_count, critical_count) VALUES (700001, 1, 1), (700002, 0, 0);
    INSERT INTO tagent_module (id_agent_module, id_agent, position, id_type_module, id_module, name, unit, description)
    VALUES (700001, 700001, 0, 1, 1, 'zqx-module', 'zqx-unit', 'zqx description'), (700002, 700001, 1, 3, 1, 'zqx-text', '', '');
    INSERT INTO tmodule_state (id_agent_module, id_agent, data, status, known_status, utimestamp, last_status_change)
    VALUES (700001, 700001, '97', 1, 1, @now, @now-60), (700002, 700001, 'zqx value', 2, 2, @now, @now-60);
    INSERT INTO tsample_row (id_agent_module, utimestamp, n, data) VALUES (700001, @now-60, 0, 97);
    INSERT INTO tagent_data_string (id_agent_module, utimestamp, n, data) VALUES (700002, @now-60, 0, 'zqx value');
    INSERT INTO tevent (id_event, id_agent, id_agent_module, id_group, utimestamp, event_type, severity, event) VALUES
    (700001, 700001, 700001, 700001, @now-50, 'going_up_critical', 4, 'zqx event'),
    (700002, 0, 0, 0, @now-50, 'system', 3, 'zqx system event'),
    (700003, 1, 20, 700001, @now-50, 'alert_fired', 4, 'zqx event before the agent was moved in'),
    (700004, 700001, 700001, 8, @now-50, 'alert_fired', 4, 'event before the agent was moved out'),
    (700005, 1, 20, 8, @now-50, 'alert_held', 1, 'Alert (a) of (b) was suppressed: the parent agent ''zqx-alias'' is down'),
    (700006, 1, 20, 8, @now-50, 'alert_held', 1, 'Alert (c) of (d) was suppressed: a planned downtime (zqx (shared))');
    INSERT INTO tmessage (id, letter, id_agent_module, id_agent, id_alert_template, id_alert_action, kind, reference, state,
    queued_ms, due_ms, sent_ms, tries, result, news) VALUES (700001, 700001, 700001, 700001, 1, 1, 'fired', 1, 'failed',
    @now*1000, @now*1000, @now*1000, 1, 'zqx failure', '{\"agent\": \"zqx-alias\", \"module\": \"zqx-module\"}');
    INSERT INTO tagent_inventory (id_agent, name, utimestamp, data)
    VALUES (1, 'Software', 100, 'bash;5'), (700001, 'Software', 100, 'zqx-package;1'), (700001, 'zqx-section', 100, 'a');
    INSERT INTO ttrap (id_trap, trap_key, received_ms, node, source, id_agent, version, is_inform, oid, enterprise, type,
    specific_type, uptime, variables, pending) VALUES (1, 'a', @now*1000, 'n1', '192.0.2.1', 1, '2c', 0, '1.3.6.1', '', 6, 0, 0, '[]', 0),
    (700001, 'b', @now*1000, 'n1', '192.0.2.2', 700001, '2c', 0, '1.3.6.1', '', 6, 0, 0, '[[\"1.3\", \"STRING\", \"zqx trap\"]]', 0),
    (700002, 'c', @now*1000, 'n1', '192.0.2.3', 0, '2c', 0, '1.3.6.1', '', 6, 0, 0, '[[\"1.3\", \"STRING\", \"zqx stray\"]]', 0);
    INSERT INTO tagent_log (id_agent, utimestamp, source, line) VALUES (1, 100, 'app', 'a'), (700001, 100, 'zqx-log', 'zqx line');
    INSERT INTO tagent_address_change (id_agent, utimestamp, old_address, new_address) VALUES (700001, 100, 'zqx-old', 'zqx-new');
    INSERT INTO tremote_session (id, request_key, id_user, login_session, client_address, id_agent, agent_name, id_group, id_target,
    target_revision, protocol, destination, console_node, started, connected, last_seen, ended, is_recorded, recording_bytes)
    VALUES (1, 'a', 'own-user', '', '', 1, 'db-001', 8, 0, 0, 'ssh', 'own:22', 'n1', @now, @now, @now, @now, 1, 3),
    (700001, 'b', 'zqx-user', '', '', 700001, 'zqx-agent', 700001, 0, 0, 'ssh', 'zqx-session:22', 'n1', @now, @now, @now, @now, 1, 12);
    INSERT INTO tremote_recording (id_session, position, data) VALUES (1, 0, 'own'), (700001, 0, 'zqx terminal');
    INSERT INTO tagent_module (id_agent_module, id_agent, position, name)
    VALUES (700011, 700001, 11, 'zqx-service'), (700012, 700001, 12, 'zqx-synthetic'), (700013, 700001, 13, 'zqx-prediction');
    SET @service='{\"formula\":{\"service\":{\"rule\":\"all\",\"names_all_members\":false}},\"inputs\":[{\"module\":{\"id\":700001,\"name\":\"zqx\",\"group\":700001}},{\"agent\":{\"id\":700001,\"name\":\"zqx\",\"group\":700001}},{\"module\":{\"id\":700099,\"name\":\"zqx\",\"group\":700001}}]}',
    @synthetic='{\"formula\":{\"synthetic\":{\"fragments\":[\"sum(\",\")\"],\"steps\":[{\"input\":0},{\"call\":[\"sum\",1]}]}},\"inputs\":[{\"pattern\":{\"agent\":\"zqx*\",\"module\":\"*\"}}]}',
    @prediction='{\"formula\":{\"prediction\":\"weekly\"},\"inputs\":[{\"module\":{\"id\":700001,\"name\":\"zqx\",\"group\":700001}}]}';
    INSERT INTO tderived_module VALUES (37, @service), (38, @synthetic), (39, @prediction), (700011, @service), (700012, @synthetic),
    (700013, @prediction);
    UPDATE tagent_module SET prediction_module=1 WHERE id_agent_module IN (SELECT id_agent_module FROM tderived_module);
    INSERT INTO tstatus_page (id_page, name, title, description, id_group, show_downtimes, on_listener, components) VALUES
    (1, 'own-page', 'own', '', 8, 1, 0, JSON_ARRAY(JSON_OBJECT('name', 'own', 'agent', 1), JSON_OBJECT('name', 'moved', 'agent', 700001))),
    (700001, 'zqx-page', 'zqx', '', 700001, 1, 0, JSON_ARRAY(JSON_OBJECT('name', 'zqx', 'agent', 700001)));
    INSERT INTO tstatus_page_update VALUES (1, 1, 'own', 'resolved', '', 1), (700001, 700001, 'zqx', 'resolved', '', 1);
    INSERT INTO tgraph VALUES (1, 'own-graph', 8, 3600), (700001, 'zqx-graph', 700001, 3600);
    INSERT INTO tgraph_source VALUES (1, 1, 700001), (1, 2, 20), (700001, 1, 700001);
    INSERT INTO tdashboard VALUES (700001, 'zqx-dashboard', 700001, 3600, 0, '[]'), (1, 'own-dashboard', 8, 3600, 4, '[
    {\"id\":1,\"width\":6,\"height\":4,\"options\":{\"type\":\"status_grid\",\"tiles\":\"modules\"},\"source\":{\"module\":\"*\"}},
    {\"id\":2,\"width\":6,\"height\":4,\"options\":{\"type\":\"problems\",\"limit\":9,\"title\":\"zqx-title\"},\"source\":{\"agent\":\"zqx-agent\",\"agent_groups\":{\"zqx-agent\":[700001]}}},
    {\"id\":3,\"width\":6,\"height\":4,\"options\":{\"type\":\"graph\"},\"source\":{\"graph_id\":700001}},
    {\"id\":4,\"width\":6,\"height\":4,\"options\":{\"type\":\"graph\"},\"source\":{\"graph_id\":1}}]');
    INSERT INTO treport VALUES (700001, 'zqx-report', '', 700001, '24h', 0), (1, 'own-report', '', 8, '24h', 8);
    INSERT INTO treport_content VALUES (1, 1, 1, 'sla', '{}', '{}'), (1, 2, 2, 'statistics', '{}', '{\"module\":\"*\"}'),
    (1, 3, 3, 'events', '{}', '{}'), (1, 4, 4, 'notifications', '{}', '{}'), (1, 5, 5, 'inventory', '{}', '{}'),
    (1, 6, 6, 'inventory', '{\"section\":\"Software\"}', '{}'), (1, 7, 7, 'graph', '{}', '{\"graph_id\":700001}'),
    (1, 8, 8, 'events', '{\"title\":\"zqx-title\"}', '{\"agent\":\"zqx-agent\",\"agent_groups\":{\"zqx-agent\":[700001]}}');
    INSERT INTO tlayout VALUES (1, 'own-map', 8, 800, 600, 'a', 'image/png', 'own', 9), (700001, 'zqx-map', 700001, 800, 600, 'b', 'image/png', 'zqx', 9);
    INSERT INTO tlayout_data VALUES (1, 1, 'agent', 1, 8, '', '', 90, 90, 0, 0), (1, 2, 'module', 700001, 8, 'zqx label', '', 90, 90, 0, 0),
    (1, 3, 'map', 700001, 8, '', '', 90, 90, 0, 0), (700001, 1, 'agent', 700001, 700001, '', '', 90, 90, 0, 0);
    INSERT INTO tshare_link (id, token_hash, object_type, id_object, label, id_user, user_registered, created_by, created)
    VALUES (1, 'a', 'map', 1, 'own link', 'own-user', 0, 'admin', @now), (700001, 'b', 'map', 700001, 'zqx link', 'zqx-user', 0, 'admin', @now);
    INSERT INTO tincidence VALUES (1, 'a', 8, 'own incident', '', 'high', 'open', '', '', 'admin', @now, @now, 0),
    (700001, 'b', 700001, 'zqx incident', '', 'high', 'open', '', 'zqx-user', 'zqx-user', @now, @now, 0);
    INSERT INTO tincidence_link VALUES (1, 1, 0, 1, 20, 8, 0, 4, 'db-001', 'CPU load'),
    (2, 1, 0, 700001, 700001, 8, 0, 4, 'zqx-alias', 'zqx-module'), (3, 1, 700001, 700001, 700001, 700001, 0, 4, 'zqx-alias', 'zqx event');
    INSERT INTO tattachment VALUES (1, 1, @now, 'admin', 'own.log', 1, '', 'a');
    INSERT INTO tagent_pending (name, shard, first_seen, last_seen, address, group_name, os)
    VALUES ('zqx-pending', 0, @now, @now, '192.0.2.7', 'zqx-group', 'Linux')";

/// Requests that add an object to a group: method, path and body. They are sent for the users' group and then for the
/// other, with `$OWNER` as the prefix of names.
const OBJECTS: &str = r#"
PUT /alerts/channels/$OWNER-channel {"to": "$OWNER@site.example", "group": "$GROUP"}
PUT /alerts/rules/$OWNER-rule {"group": "$GROUP", "when": "above 90", "notify": "$OWNER-channel"}
PUT /alerts/compounds/$OWNER-compound {"agent": "$AGENT", "when": "$MODULES"}
POST /downtimes {"group": "$GROUP", "module": "$OWNER*", "for": "2h", "reason": "$OWNER downtime"}
POST /sites {"name": "$OWNER-site", "group": "$GROUP"}
POST /credentials {"name": "$OWNER-credential", "secret": "hush", "targets": "*", "group": "$GROUP"}
POST /discovery/tasks {"name": "$OWNER-task", "network": "192.0.2.0/24", "group": "$GROUP"}
POST /templates {"source": "name: $OWNER-template", "group": "$GROUP"}
POST /policies {"name": "$OWNER-policy", "group": "$GROUP", "templates": [{"name": "Ping"}], "agents": [{"name": "$AGENT"}]}
POST /enrollment/tokens {"server": "$SERVER", "group": "$GROUP", "description": "$OWNER token"}
PUT /agents/$AGENT/remote-targets/ssh {"host": "$OWNER-remote.invalid"}
POST /checks {"check": "tcp $OWNER-target.invalid:1", "agent": "$AGENT"}
PUT /agents/$AGENT/config {"text": "server_ip $OWNER.invalid\nremote_config 1\n"}
"#;

/// Enrolls both teams' agents, and attributes a failed notification to the users' own rule and channel.
const DEPENDENT_ROWS: &str =
    "INSERT INTO tagent_identity (agent_name, public_key, encryption_key, id_group, id_token, enrolled_at,
    certificate_expires, version, platform, last_check_in)
    SELECT name, UNHEX(SHA2(name, 256)), UNHEX(SHA2(name, 256)), id_group, id_agent, 1, 1, '1.0', 'linux', 1
    FROM tagent WHERE id_agent IN (1, 700001);
    UPDATE tmessage SET id_alert_template=(SELECT id FROM talert_templates WHERE name='own-rule'),
    id_alert_action=(SELECT id FROM talert_actions WHERE name='own-channel') WHERE id=3";

/// Sends a request as an administrator of all groups, and returns its response.
pub(super) async fn admin_api(world: &World, method: &str, path: &str, body: &str) -> Value {
    let (status, text) = socket_request(&world.api_socket(), method, &format!("/api/v1{path}"), body).await;
    assert!((200..300).contains(&status), "{method} {path} {body}: {status} {text}");
    serde_json::from_str(&text).unwrap()
}

pub(crate) async fn start() -> World {
    let world = World::start().await;
    fixtures::fill(&world, 2).await;
    fixtures::add_alerts(&world).await;
    world.db.execute(ROWS).await.unwrap();
    fixtures::add_problem_records(&world).await;
    for (owner, group, agent, modules) in [
        ("own", GROUP, "db-001.site.example", "Processes and Uptime"),
        (MARKER, "zqx-group", "zqx-agent", "zqx-module and zqx-text"),
    ] {
        let objects = OBJECTS.replace("$OWNER", owner).replace("$GROUP", group).replace("$AGENT", agent);
        let objects = objects.replace("$MODULES", modules).replace("$SERVER", &world.listen.to_string());
        for line in objects.lines().skip(1) {
            let [method, path, body] = line.splitn(3, ' ').collect::<Vec<_>>()[..] else { panic!("{line}") };
            admin_api(&world, method, path, body).await;
        }
        crate::discovery::add_hosts(&world, &format!("{owner}-task")).await;
        add_user(&world, &format!("{owner}-user"), &[("viewer", Some(group))]).await;
        for table in ["tplanned_downtime", "tenrollment_token"] {
            world.db.execute(&format!("ALTER TABLE {table} AUTO_INCREMENT={OUTSIDE_ID}")).await.unwrap();
        }
    }
    world.db.execute(DEPENDENT_ROWS).await.unwrap();
    let shared =
        r#"{"agent": "db-*, zqx-agent", "module": "Uptime", "for": "2h", "reason": "zqx shared downtime"}"#;
    admin_api(&world, "POST", "/downtimes", shared).await;
    admin_api(&world, "POST", "/problems/700002/ack", r#"{"note": "zqx note"}"#).await;
    admin_api(&world, "POST", "/events/700001", r#"{"note": "zqx note"}"#).await;
    world
}

/// Adds a user with roles, each in a group or in all groups.
async fn add_user(world: &World, name: &str, grants: &[(&str, Option<&str>)]) {
    for (index, (role, group)) in grants.iter().enumerate() {
        let (path, mut body) = match index {
            0 => ("/users".to_owned(), json!({"name": name, "password": PASSWORD, "role": role})),
            _ => (format!("/users/{name}/grant"), json!({"role": role})),
        };
        if let Some(group) = group {
            body["group"] = (*group).into();
        }
        admin_api(world, "POST", &path, &body.to_string()).await;
    }
}

/// A user who has signed in.
pub(super) struct User {
    pub(super) name: String,
    pub(super) web: WebClient,
    csrf: String,
}

impl User {
    pub(super) async fn new(world: &World, name: &str, grants: &[(&str, Option<&str>)]) -> User {
        add_user(world, name, grants).await;
        let mut web = WebClient::open(world).await;
        let response = web.post("/sign-in", &format!("name={name}&password={PASSWORD}")).await;
        assert_eq!(response.status, 303, "{}", response.text);
        let session: Value = serde_json::from_str(&web.get("/api/v1/session").await.text).unwrap();
        User { name: name.to_owned(), web, csrf: session["csrf"].as_str().unwrap().to_owned() }
    }

    /// Sends JSON to the API, or a form to any other path.
    pub(super) async fn send(&mut self, method: &str, path: &str, body: &str) -> Response {
        match method {
            "GET" => self.web.get(path).await,
            _ if path.starts_with("/api/") => {
                let headers = [("x-csrf-token", self.csrf.as_str()), ("content-type", "application/json")];
                self.web.send(method, path, body, &headers).await
            }
            _ => self.web.post(path, &format!("csrf={}&{body}", self.csrf)).await,
        }
    }

    /// Returns the body of a successful `GET` request.
    pub(super) async fn read(&mut self, path: &str) -> String {
        let response = self.web.get(path).await;
        assert_eq!(response.status, 200, "{}: {path}: {}", self.name, summary(&response));
        response.text
    }
}

/// Returns the status and the start of the content, for the message of a failed test.
pub(crate) fn summary(response: &Response) -> String {
    let text = response.text.split_once("error-text\">").map_or(response.text.as_str(), |(_, text)| text);
    format!("{} {text:.200}", response.status)
}

/// Returns a response without the keys of the requested objects and without the current time.
pub(super) fn normalize(response: &Response, keys: &[&str]) -> String {
    let mut text = format!("{} {} {}", response.status, response.header("location"), response.text);
    for (start, end) in [("<footer", "</footer>"), ("<time", "</time>"), ("name=\"shown_at\"", ">")] {
        let mut parts = text.split(start);
        let first = parts.next().unwrap();
        text = parts
            .fold(first.to_owned(), |text, part| text + part.split_once(end).map_or(part, |(_, rest)| rest));
    }
    keys.iter().fold(text, |text, key| text.replace(key, "KEY"))
}

/// Returns the surroundings of the first difference between two texts.
pub(super) fn difference(a: &str, b: &str) -> String {
    let common = a.chars().zip(b.chars()).take_while(|(a, b)| a == b).count();
    let excerpt = |text: &str| text.chars().skip(common.saturating_sub(60)).take(200).collect::<String>();
    format!("{:?} instead of {:?}", excerpt(a), excerpt(b))
}
