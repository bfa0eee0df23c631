//! Calls every API operation successfully, so that the client validates a real response of each against the
//! OpenAPI document. A new `GET` operation is called automatically; any other needs a line in [`EXAMPLES`].

use crate::pandora::support as pandora;
use crate::support::fixtures::{add_alerts, add_certificate, add_problem_records, fill};
use crate::support::node::{World, socket_request};
use crate::support::schema::{find_operation, validate};
use crate::support::web::WebClient;
use elpis_console::operations::OPERATIONS;
use elpis_store::testdb::TestDb;
use serde_json::{Value, json};
use std::collections::HashSet;

/// Requests in the order in which they are sent: method, path below `/api/v1` and body. The line `GET *` calls every
/// `GET` operation that has no example, with module 20 and agent 1. Words with `$` are replaced.
const EXAMPLES: &str = r#"
POST /alerts/notifications/3/dismiss
POST /alerts/notifications/2/resend
PUT /incident-sources/Audit
POST /incidents {"title": "Slow shop", "source": "Audit", "events": [1]}
POST /incidents/1/links {"events": [2]}
POST /incidents/1/notes {"note": "Restarted"}
POST /incidents/1/attachments {"name": "a.log", "content": "YQ=="}
PATCH /incidents/1 {"status": "closed"}
GET /incidents
GET /incidents/1
GET /incidents/1/attachments/1
DELETE /incidents/1/attachments/1
DELETE /incidents/1/notes/1
DELETE /incidents/1/links/1
DELETE /incidents/1
DELETE /incident-sources/Audit
POST /groups {"name": "Shop"}
PATCH /groups/Shop {"parent": "Web"}
POST /agents {"name": "new-1", "settings": {"interval": 60}}
PATCH /agents/new-1 {"description": "test"}
POST /agent-imports {"content": "imported-1", "dry_run": true}
POST /agents/set {"name": "new-*", "settings": {"quiet": true}}
POST /checks {"check": "tcp 127.0.0.1:1", "agent": "new-1"}
POST /checks/bulk {"checks": [{"check": "tcp 127.0.0.1:2", "agent": "new-2"}]}
POST /agents/new-2/copy-checks {"from": "new-1"}
POST /modules/$CHECK/run
POST /modules/set {"name": "Swap*", "settings": {"unit": "MB"}}
PATCH /modules/21 {"critical": "95.."}
POST /audit/$AUDIT/undo
GET /audit/$AUDIT
GET /modules/20/try?critical=90..
POST /alerts/setup {"mail": "robin@site.example"}
PUT /alerts/channels/Spare {"to": "sasha@site.example"}
PUT /alerts/rules/Disks {"modules": "Disk*", "when": "above 90", "notify": "Spare"}
PUT /alerts/compounds/Both {"agent": "id:1", "when": "Processes and Uptime"}
PATCH /alerts/delivery {"sender": "elpis@site.example"}
POST /alerts/test {"channel": "Spare"}
POST /coverage/dismiss {"all": true, "kind": "channel_never_delivered", "note": "tested by hand"}
GET /coverage?dismissed=true
POST /coverage/restore {"all": true}
POST /modules/20/alerts/Critical/force
PATCH /modules/21/alerts/Critical {"mode": "standby"}
DELETE /problems/20/ack
POST /problems/20/ack {"note": "on it"}
POST /problems/20/notes {"note": "seen before"}
GET /problems/20
POST /problems/24/dismiss {"note": "decommissioned"}
GET /lookup?type=module&name=db-001.site.example/CPU%20load
POST /events/1 {"state": "validated"}
GET /traps/1
POST /traps/1,2/ack
DELETE /traps/1/ack
DELETE /traps/2
POST /problems/43/clear
PUT /trap-rules/Fans {"oid": "1.3.6.1.4.1.32473", "severity": "warning"}
PUT /trap-filters/Noise {"pattern": "noise"}
PUT /trap-users/guest {"auth_protocol": "none"}
DELETE /trap-rules/Fans
DELETE /trap-filters/Noise
DELETE /trap-users/guest
PATCH /trap-settings {"storm_limit": 100}
POST /downtimes {"agent": "new-*", "for": "2h"}
PATCH /downtimes/1 {"reason": "test"}
POST /downtimes/1/extend {"by": "1h"}
POST /downtimes {"agent": "new-*", "every": "* * * * *", "from": "-1h", "for": "2m"}
DELETE /downtimes/$DOWNTIME/occurrence
PUT /alerts/channels/Duty {"to": "weekly: Mail, Web"}
POST /on-call/overrides {"rotation": "Duty", "channel": "Mail", "for": "2h"}
POST /checks/test {"check": "tcp $SERVER"}
POST /samples {"agent": "db-001.site.example", "samples": [{"module": "CPU load", "value": 7}]}
POST /checks {"check": "push", "agent": "new-1"}
POST /checks/$CHECK/url
POST /checks/$CHECK/url/rotate
POST /snmp/browse {"target": "$SNMPD"}
POST /snmp/checks {"device": {"target": "$SNMPD"}, "names": ["Uptime"], "agent": "new-1"}
POST /sync/remotes {"name": "plant", "address": "$SERVER", "timeout": 1}
PATCH /sync/remotes/plant {"interval": "1 min"}
POST /sync/remotes/plant/test
POST /sites {"name": "branch-2", "description": "Second floor"}
PATCH /sites/branch-2 {"description": "Third floor"}
GET /sites/branch-1
POST /sites/branch-2/token
POST /agent-updates/start {"all": true}
POST /agent-updates/cancel {"site": "branch-1"}
POST /sites/branch-1/pollers/edge/revoke
POST /export/targets {"name": "metrics", "protocol": "prometheus", "address": "http://$SERVER", "timeout": 1}
PATCH /export/targets/metrics {"modules": "CPU*"}
POST /export/targets/metrics/test
POST /export/targets/metrics/pause
POST /export/targets/metrics/resume
GET /export/targets
GET /export/targets/metrics
DELETE /export/targets/metrics
POST /credentials {"name": "lab", "secret": "hush", "targets": "*"}
POST /identity-providers {"name": "portal", "type": "proxy", "proxies": "127.0.0.1", "mappings": "noc => viewer"}
GET /identity-providers/portal
PATCH /identity-providers/portal {"label": "Portal"}
POST /identity-providers/portal/test {"groups": ["noc"]}
DELETE /identity-providers/portal
PATCH /credentials/lab {"targets": "10.0.0.0/8"}
POST /enrollment/tokens {"server": "$SERVER", "uses": 2}
POST /enrollment/tokens/1/revoke
POST /enrollment/keys/rotate
GET /enrollment/keys
POST /enrollment/keys/activate {"force": true}
POST /enrollment/identities/web-1/revoke
DELETE /enrollment/identities/web-1
POST /pending-agents/approve {"names": ["held-1"], "group": "Web"}
POST /pending-agents/reject {"names": ["held-2"]}
POST /pending-agents/forget {"names": ["held-3"]}
GET /agents/id:1/inventory/Software
PUT /agents/new-1/config {"text": "server_ip 127.0.0.1\nremote_config 1\n"}
PUT /agents/new-1/config {"text": "server_ip 127.0.0.2\nremote_config 1\n"}
GET /agents/new-1/config/versions/2
POST /agents/new-1/config/restore {"version": 1}
POST /agents/new-1/config/disable
POST /agents/new-1/config/enable
POST /agents/new-1/config/approve {"sha256": "@1"}
PUT /collections/mail/files/a.sh {"content": "eA=="}
GET /collections/mail/files/b.sh/diff
POST /collections/mail/files/b.sh/approve {"sha256": "0"}
POST /collections/mail/files/c.sh/reject
PUT /collections/approval {"required": true}
GET /collections/mail/files/a.sh
GET /collections/mail/files/a.sh/usage
DELETE /collections/mail/files/a.sh
POST /plugins {"name": "queue", "content": "IyEvYmluL3NoCg==", "output": "nagios"}
PATCH /plugins/queue {"timeout": 30}
GET /plugins/queue
GET /plugins/queue/file
DELETE /plugins/queue
POST /alerts/commands {"name": "page", "content": "IyEvYmluL3NoCg=="}
PATCH /alerts/commands/page {"description": "Pages"}
GET /alerts/commands/page
GET /alerts/commands/page/file
DELETE /alerts/commands/page
PUT /plugin-approval {"required": true}
GET /plugins/a/diff
POST /plugins/a/approve {"fingerprint": "$FINGERPRINT"}
POST /plugins/b/reject
GET /alerts/commands/a/diff
POST /alerts/commands/a/approve {"fingerprint": "$FINGERPRINT"}
POST /alerts/commands/b/reject
PUT /agents/new-1/remote-targets/telnet {"host": "127.0.0.1", "port": 1}
PATCH /settings {"remote_access": true}
POST /remote/tickets {"agent": "new-1", "protocol": "telnet"}
POST /remote/test {"agent": "new-1", "protocol": "telnet"}
DELETE /agents/id:1/remote-targets/ssh/host-key
DELETE /agents/new-1/remote-targets/telnet
PUT /groups/Web/remote-recording {"enabled": true}
POST /remote/sessions/2/end
GET /remote/sessions/1/recording
POST /drills {"node": "n2"}
GET /drills/1
GET /nodes/n2
PATCH /nodes/n2 {"values": {"dns": "10.0.0.53"}}
POST /nodes/n2/confirm-network
PUT /nodes/n2/ssh-keys {"keys": []}
PUT /nodes/n2/screen-password {"password": "correct-horse"}
DELETE /nodes/n2/screen-password
GET /nodes/n2/logs?from=-1h
POST /nodes/n2/diagnostics {"tool": "ping", "target": "localhost"}
POST /nodes/n2/restart
POST /nodes/n2/power-off {"force": true}
GET /drills/preconditions?node=n2
POST /users {"name": "kim"}
PATCH /users/kim {"role": "admin"}
POST /roles {"name": "on-call", "permissions": ["acknowledge"]}
PATCH /roles/on-call {"description": "test"}
POST /users/kim/grant {"role": "on-call", "group": "Web"}
GET /users/kim
POST /users/kim/revoke {"role": "on-call", "group": "Web"}
DELETE /roles/on-call
PATCH /password-policy {"history": 2}
PATCH /pandora-api {"enabled": true}
DELETE /pandora-api/unsupported
PATCH /sql/access {"time_limit": "1 min"}
POST /sql/password
POST /sql/query {"statement": "SELECT name, NULL FROM tagent"}
POST /tokens {"name": "ci", "user": "kim", "role": "viewer", "groups": ["Web"], "expires": "30d"}
PATCH /sign-in/settings {"idle_timeout": "8 h"}
POST /sign-in/unlock {"user": "kim", "address": "2001:db8::1"}
DELETE /users/kim/factors
DELETE /users/kim/sessions
PUT /account/timezone {"timezone": "Europe/Madrid"}
PUT /account/language {"language": "en"}
PATCH /settings {"graph_res": 4}
POST /config {"version": 1, "groups": [{"name": "Lab"}]}
POST /audit/accept {"reason": "test"}
PATCH /audit/stream {"server": "$SERVER"}
POST /audit/stream/test
POST /backups/key
POST /secrets/decrypt
POST /secrets/encrypt
POST /secrets/rotate {"key": "$DATA_KEY"}
POST /secrets/recover {"key": "$DATA_KEY"}
POST /secrets/discard {"confirm": true}
POST /retention {"texts": 3}
POST /database/purge {"agent": "new-1", "older_than": 30, "dry_run": true}
POST /database/discard-damaged
POST /history/test {"url": "$HISTORY"}
PATCH /history?same_host=yes {"url": "$HISTORY"}
POST /clock/confirm
POST /jobs/purge/run
POST /housekeeping {"force": true}
POST /restore/resume
POST /certificate {"pem": $PEM}
PATCH /certificate/acme {"names": "elpis.test", "server": "https://$SERVER/dir", "accept_terms": true}
POST /certificate/acme/renew
POST /certificate/cluster {"pem": $PEM}
DELETE /certificate/cluster
POST /emergency-login
POST /cluster/drain {"node": "n2"}
POST /cluster/accept {"address": "127.0.0.1", "words": "right a b c d e"}
PUT /update/image Image
POST /update/fetch {"url": "http://$SERVER/elpis.iso"}
POST /update/finish {"confirm": true}
POST /update/start {"with_pause": true}
GET *
DELETE /emergency-login
DELETE /certificate
DELETE /history
DELETE /history/hold
DELETE /tokens/ci?user=kim
DELETE /users/kim
DELETE /sync/remotes/plant
DELETE /sites/branch-2
DELETE /credentials/lab
PUT /mibs/a.mib {"content": "QSBERUZJTklUSU9OUyA6Oj0gQkVHSU4gRU5E"}
GET /mibs/a.mib
GET /oids?oid=sysUpTime.0
DELETE /mibs/a.mib
PUT /custom-fields/Runbook {"type": "link"}
POST /agents/new-1/fields {"name": "Runbook", "value": "ssh://new-1"}
GET /agents/new-1/fields
GET /custom-fields
DELETE /custom-fields/Runbook
POST /report-schedules {"name": "SLA", "owner": "admin", "report": "weekly-summary", "frequency": "weekly", "recipients": ["kim@example.org"]}
PATCH /report-schedules/1 {"frequency": "monthly", "day": 31, "enabled": false}
POST /report-schedules/1/send
GET /report-schedules
GET /report-schedules/1
DELETE /report-schedules/1
POST /discovery/tasks {"name": "lab", "network": "192.0.2.0/24"}
PATCH /discovery/tasks/lab {"ports": "22", "rename": "office"}
POST /discovery/tasks/office/run
POST /discovery/tasks/office/cancel
GET /discovery/tasks
GET /discovery/tasks/office
GET /discovery/tasks/office/results
POST /discovery/tasks/office/ignore {"all": true}
POST /discovery/tasks/office/unignore {"all": true}
POST /discovery/tasks/office/accept {"all": true}
DELETE /discovery/tasks/office
POST /news {"title": "Maintenance", "text": "On Saturday", "expires": "7d"}
PATCH /news/1 {"text": "On Sunday"}
GET /news
DELETE /news/1
PUT /menu-links/Wiki {"url": "https://wiki.site.example/"}
GET /menu-links
DELETE /menu-links/Wiki
POST /services {"name": "Shop", "members": ["db-001.site.example/CPU load"]}
PATCH /services/$CHECK {"rule": "at least 1"}
GET /services
GET /services/$CHECK
DELETE /services/$CHECK
POST /synthetic-modules {"name": "Twice", "expression": "2 * {db-001.site.example/CPU load}"}
PATCH /synthetic-modules/$CHECK {"unit": "%"}
GET /synthetic-modules
GET /synthetic-modules/$CHECK
DELETE /synthetic-modules/$CHECK
POST /predictions {"name": "Full", "source": "db-001.site.example/CPU load", "limit": 100}
PATCH /predictions/$CHECK {"period": "30d"}
GET /predictions
GET /predictions/$CHECK
DELETE /predictions/$CHECK
POST /graphs {"name": "Load", "modules": [20, 21]}
PATCH /graphs/1 {"range": "24h"}
GET /graphs
GET /graphs/1
DELETE /graphs/1
POST /status-pages {"name": "shop", "components": ["Shop=db-001.site.example/CPU load"]}
PATCH /status-pages/shop {"title": "Example Shop"}
PUT /status-pages/shop/logo {"content": "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABAAAAAElFTkQ="}
POST /status-pages/shop/updates {"title": "Slow checkout", "text": "We are looking into it."}
GET /status-pages
GET /status-pages/shop
GET /status-pages/shop/updates
DELETE /status-pages/shop/updates/1
DELETE /status-pages/shop/logo
DELETE /status-pages/shop
POST /dashboards {"name": "Shop", "group": "Web", "widgets": [{"type": "problems"}]}
PATCH /dashboards/1 {"range": "6h"}
POST /dashboards/1/widgets {"type": "gauge", "module": "CPU load", "max": 50}
PATCH /dashboards/1/widgets/2 {"width": 4}
GET /dashboards
GET /dashboards/1
DELETE /dashboards/1/widgets/2
DELETE /dashboards/1
POST /reports {"name": "Shop", "group": "Web", "items": [{"type": "events"}]}
PATCH /reports/1 {"period": "last-month"}
POST /reports/1/items {"type": "top", "module": "CPU load", "limit": 5}
PATCH /reports/1/items/2 {"position": 1}
GET /reports
GET /reports/1
GET /reports/1/data?period=24h
GET /reports/1/download/csv
GET /availability/download/html?agent=id:1
DELETE /reports/1/items/2
DELETE /reports/1
POST /maps {"name": "Site", "group": "Web"}
PATCH /maps/1 {"width": 800}
POST /maps/1/items {"module": "20"}
PATCH /maps/1/items/1 {"x": 200}
PUT /maps/1/background {"content": "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABAAAAAElFTkQ="}
POST /share-links {"label": "Lobby", "map": 1, "user": "admin", "expires": "30d"}
GET /share-links
DELETE /share-links/1
GET /maps
GET /maps/1
GET /network-map
DELETE /maps/1/background
DELETE /maps/1/items/1
DELETE /maps/1
POST /templates {"source": "name: Own\nmodules: [{name: CPU load, warning: 70..}]"}
POST /discovery/probe {"target": "$SNMPD", "community": "public"}
POST /discovery/hosts {"target": "$SNMPD", "community": "public", "agent": "probed"}
POST /agents/new-1/template {"name": "Uptime", "modules": "Uptime"}
POST /templates/Uptime/apply {"agents": "probed"}
POST /templates/Ping/copy {"name": "Spare"}
POST /policies {"name": "All", "templates": [{"name": "Own"}], "agent_patterns": "*"}
PATCH /templates/Own {"source": "name: Own\nmodules: [{name: CPU load, warning: 75..}]", "dry_run": true}
PATCH /policies/All {"agents": [{"name": "new-1", "excluded": ["CPU load"]}]}
POST /policies/All/refresh
POST /policies/All/restore {}
GET /templates
GET /templates/Ping
GET /policies
GET /policies/Shop
GET /modules/20
POST /modules/20/reset-overrides {"names": ["description"]}
DELETE /policies/All?modules=keep
DELETE /templates/Spare
DELETE /downtimes/1
DELETE /on-call/overrides/1
DELETE /alerts/compounds/Both
DELETE /alerts/rules/Disks
DELETE /alerts/channels/Spare
DELETE /modules/22
DELETE /agents/new-2
DELETE /groups/Shop
POST /password {"current": "$PASSWORD", "new": "correct-horse"}
DELETE /sessions/$SESSION
POST /import/pandora {"from": "$PANDORA", "password": "$SOURCE_PASSWORD"}
GET /import/comparison
POST /import/cancel
POST /import/enable/checks
POST /import/enable/rules
DELETE /import/source
"#;

/// A configuration, and two files of each other kind, that wait for approval.
const UPLOADS: [&str; 4] = [
    "INSERT INTO tprogram_file (sha256, content) VALUES (SHA2('#!/bin/sh', 256), '#!/bin/sh')",
    "INSERT INTO tprogram (kind, pending, name, output, parameters, timeout, sha256, size, uploader, utimestamp, requested_by) \
     SELECT kind, 1, name, 'value', '', 0, sha256, 9, 'kim', 1, 'kim' FROM tprogram_file, \
     (SELECT 'plugin' kind UNION SELECT 'alert command') k, (SELECT 'a' name UNION SELECT 'b') n",
    "INSERT INTO tagent_upload (agent_name, sha256, size, utimestamp, content) \
     VALUES ('new-1', '@1', 11, 1, 'server_ip a')",
    "INSERT INTO tcollection_file (collection, name, pending, sha256, size, uploader, utimestamp, content) \
     VALUES ('mail', 'b.sh', 1, '0', 1, 'kim', 1, 'b'), ('mail', 'c.sh', 1, '1', 1, 'kim', 1, 'c')",
];

/// The placeholders whose values depend on the previous requests, with the queries that return them.
const QUERIES: [(&str, &str); 4] = [
    ("$SESSION", "SELECT LOWER(HEX(LEFT(token, 8))) FROM tsession"),
    ("$DOWNTIME", "SELECT MAX(id) FROM tplanned_downtime"),
    ("$CHECK", "SELECT MAX(id_agent_module) FROM tagent_module"),
    ("$AUDIT", "SELECT MAX(id_audit) FROM taudit"),
];

fn split(line: &str) -> (&str, String, &str) {
    let mut parts = line.splitn(3, ' ');
    let (method, path) = (parts.next().unwrap(), parts.next().unwrap());
    (method, format!("/api/v1{path}"), parts.next().unwrap_or_default())
}

/// Returns the examples, with `GET *` expanded.
fn requests() -> Vec<String> {
    let examples = || EXAMPLES.lines().filter(|line| !line.is_empty());
    let routes = examples()
        .map(split)
        .filter_map(|(method, path, _)| Some((method, find_operation(method, &path)?.0)));
    let covered: HashSet<(&str, &str)> = routes.collect();
    let (reads, changes): (Vec<_>, Vec<_>) = OPERATIONS
        .iter()
        .filter(|operation| !operation.local && !covered.contains(&(operation.method, operation.path)))
        .map(|operation| format!("{} {}", operation.method, operation.path.trim_start_matches("/api/v1")))
        .partition(|line| line.starts_with("GET "));
    assert!(changes.is_empty(), "add a line to EXAMPLES for each of {changes:#?}");
    let reads = || reads.iter().map(|line| line.replace("{agent}", "id:1").replace("{id}", "20")).collect();
    examples().flat_map(|line| if line == "GET *" { reads() } else { vec![line.to_owned()] }).collect()
}

/// Serves an update image that the mock node daemon accepts, and returns the server's address.
async fn serve_image() -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let router = axum::Router::new().route("/elpis.iso", axum::routing::get(async || "Image"));
    tokio::spawn(async move { axum::serve(listener, router).await.unwrap() });
    address
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_operation_matches_its_schemas() {
    let world = World::start().await;
    fill(&world, 2).await;
    add_alerts(&world).await;
    add_problem_records(&world).await;
    crate::enrollment::add_identities(&world).await;
    crate::admission::add_pending_and_inventory(&world).await;
    crate::remote_access::add_targets_and_sessions(&world).await;
    crate::traps::add_traps(&world).await;
    crate::sites::add_site(&world).await;
    crate::sites::add_release(&world);
    crate::traps::add_configuration(&world).await;
    crate::traps::add_alert(&world).await;
    crate::policies::add_policy(&world).await;
    crate::sql::install_views(&world).await;
    crate::push::start_data_server(&world);
    for upload in UPLOADS {
        world.db.execute(upload).await.unwrap();
    }
    let vanished =
        "UPDATE tmodule_state SET status=3, last_error='No longer reported' WHERE id_agent_module=24";
    world.db.execute(vanished).await.unwrap();
    let damaged = r#"INSERT INTO tjob_memory (name, value) VALUES ('damaged_blocks', '{"main": {"damaged": [[20, 86400]]}}')"#;
    world.db.execute(damaged).await.unwrap();
    let compaction = elpis_store::Writer::for_job("compaction", 1);
    world.db.store().await.unwrap().acquire_job(&compaction, "Downsamples", "n1").await.unwrap();
    world.db.execute("UPDATE tmessage SET state='failed' WHERE id=2").await.unwrap();
    crate::audit_integrity::add_break(&world).await;
    let history = TestDb::empty().await.unwrap();
    let snmpd = crate::snmpd::Snmpd::start("rocommunity public 127.0.0.1");
    let source = pandora::Pandora::new(&world).await;
    source.insert("tagente", json!([{ "id_agente": 1, "nombre": "imported" }])).await;
    source.insert("tagente_estado", json!([{ "current_interval": 300 }])).await;
    source.insert("talert_templates", json!([{ "id": 1, "name": "Unused" }])).await;
    source.insert("talert_template_modules", json!([{ "id": 1, "id_alert_template": 1 }])).await;
    let constants = [
        ("$SNMPD", format!("127.0.0.1:{}", snmpd.port)),
        ("$HISTORY", history.endpoint().url.replace("mysql://", "mysql://root@")),
        ("$PEM", Value::from(add_certificate(&world, "n9").await).to_string()),
        ("$PANDORA", source.url),
        ("$SOURCE_PASSWORD", pandora::PASSWORD.to_owned()),
        ("$DATA_KEY", "5a".repeat(32)),
        ("$SERVER", serve_image().await),
        ("$PASSWORD", world.password().await),
    ];
    crate::plugins::allow_uploads(&world).await;
    let mut web = WebClient::signed_in(&world).await;
    let session: Value = serde_json::from_str(&web.get("/api/v1/session").await.text).unwrap();
    let (mut failures, mut previous) = (Vec::new(), Value::Null);
    for request in requests() {
        let mut line =
            constants.iter().fold(request.clone(), |line, (name, value)| line.replace(name, value));
        line = line.replace("$FINGERPRINT", previous["fingerprint"].as_str().unwrap_or_default());
        for (name, query) in QUERIES {
            if line.contains(name) {
                line = line.replace(name, &world.db.rows(query).await.unwrap()[0]);
            }
        }
        let (method, path, body) = split(&line);
        let Some((_, operation)) = find_operation(method, &path) else {
            panic!("{request}: no such operation")
        };
        let content = &operation["requestBody"]["content"];
        let checked = match (serde_json::from_str::<Value>(body), content.get("application/json")) {
            (Ok(json), Some(content)) => validate(&content["schema"], &json),
            _ if body.is_empty() || content.get("application/octet-stream").is_some() => Ok(()),
            _ => Err("the operation has no request schema".to_owned()),
        };
        failures.extend(checked.err().map(|why| format!("{request}: {why}")));
        // Only these operations need a session. The socket is unaffected by the change of certificate.
        let needs_session = ["/api/v1/password", "/api/v1/remote/tickets"].contains(&path.as_str());
        let (status, text) = if needs_session || path.starts_with("/api/v1/account") {
            let response =
                web.send(method, &path, body, &[("x-csrf-token", session["csrf"].as_str().unwrap())]).await;
            (response.status, response.text)
        } else {
            socket_request(&world.api_socket(), method, &path, body).await
        };
        if path.ends_with("/import/pandora") {
            pandora::wait_for_report(&world).await;
        }
        previous = serde_json::from_str(&text).unwrap_or_default();
        if !(200..300).contains(&status) {
            failures.push(format!("{request}: {status} {text}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
