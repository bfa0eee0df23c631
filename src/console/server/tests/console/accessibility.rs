//! Checks every page in a real browser, in the light and dark themes and at desktop and phone sizes, for
//! accessibility violations and horizontal overflow.

use crate::support::driver::Driver;
use crate::support::fixtures;
use crate::support::node::World;
use serde_json::json;

/// Path of the axe-core script, which `scripts/web` installs.
const AXE_PATH: &str = "../../../target/web/node_modules/axe-core/axe.min.js";

/// Only serious violations count, so the other rules need not run. axe-core has no public list of their impacts.
const SERIOUS_RULES: &str = "rules: Object.fromEntries(axe._audit.rules.filter(rule => \
    ['minor', 'moderate'].includes(rule.impact)).map(rule => [rule.id, { enabled: false }]))";
/// The themes differ only in their colours, so the second one needs only these rules.
const COLOR_RULES: &str = "runOnly: ['color-contrast', 'link-in-text-block']";

/// Pages to check, all with content. Detail pages show the first agent or module.
const PAGES: &[&str] = &[
    "/",
    "/agents",
    "/agents/1",
    "/discovery",
    "/discovery/new",
    "/discovery/tasks/office",
    "/agents/1/settings",
    "/agents/change?id=1&id=2",
    "/agents/install",
    "/agents/tokens",
    "/agents/tokens/1",
    "/settings/agent-keys",
    "/agents/identities",
    "/agents/identities/web-1/revoke",
    "/agents/pending",
    "/agents/pending/approve?id=held-1&id=held-2",
    "/agents/id:1/inventory?section=Software",
    "/agents/id:1/logs",
    "/agents/id:1/contacts",
    "/agents/legacy/config",
    "/agents/legacy/config/versions/2",
    "/agents/id:1/connect",
    "/agents/id:2/connect",
    "/agents/id:1/remote-targets/vnc",
    "/agents/id:1/remote-targets/ssh/reset-key",
    "/remote/sessions",
    "/remote/targets",
    "/remote/recording",
    "/collections",
    "/collections/mail/files/queue.sh/delete",
    "/modules",
    "/modules/20",
    "/agents/1/graphs",
    "/modules/20?with=36&add=eth0",
    "/checks/add?agent=wbe-1",
    "/modules/20?span=604800&p95=on&before=on&with=21,22,23",
    "/modules/20?warning=50..&critical=90",
    "/modules/20/settings",
    "/modules/change?name=CPU*",
    "/checks/add",
    "/add?type=snmp",
    "/add?type=text",
    "/templates/apply?agents=1,2&template=Ping",
    "/add-template/from-agent?agent=id:1",
    "/snmp/browse",
    "/templates",
    "/templates/Switch%20or%20router",
    "/add-template",
    "/policies",
    "/policies/Shop",
    "/policies/Shop/edit",
    "/?state=suppressed",
    "/availability?agent=id:1&target=99.9",
    "/reports/schedules",
    "/reports/schedules/1",
    "/reports/schedules/1/edit",
    "/events",
    "/traps",
    "/traps/2",
    "/trap-rules",
    "/trap-rules/edit?trap=1",
    "/trap-filters/delete?name=Lab",
    "/trap-users/edit?name=monitor",
    "/trap-servers",
    "/trap-settings",
    "/notifications",
    "/downtimes",
    "/downtimes/new",
    "/downtimes/1/edit",
    "/downtimes/1/end",
    "/settings/tokens",
    "/settings/tokens/new",
    "/settings/tokens/ci/revoke",
    "/settings/identity-providers",
    "/settings/identity-providers/new",
    "/settings/identity-providers/new?type=ldap",
    "/settings/identity-providers/portal/edit",
    "/settings/identity-providers/portal/test",
    "/settings/identity-providers/portal/delete",
    "/mibs?oid=ifOperStatus.1",
    "/mibs/fan.mib/delete",
    "/incidents/1",
    "/incidents/from-problems?id=20",
    "/custom-fields",
    "/custom-fields/Runbook/delete",
    "/agents/id:1/fields",
    "/graphs/1",
    "/graphs/1/edit",
    "/services",
    "/services/900001",
    "/services/900002/edit",
    "/synthetic-modules/new",
    "/predictions/new?source=23",
    "/modules/900003",
    "/dashboards/1",
    "/dashboards/1/edit",
    "/reports/1/edit",
    "/maps/1",
    "/maps/1/edit",
    "/maps/1/share",
    "/settings/share-links",
    "/network-map",
    "/status-pages",
    "/plugins",
    "/plugins/new",
    "/plugins/queue/edit",
    "/plugins/queue/delete",
    "/settings/commands",
    "/settings/commands/page/edit",
    "/settings/commands/page/review",
    "/credentials",
    "/credentials/new",
    "/credentials/lab/edit",
    "/credentials/lab/delete",
    "/export",
    "/export/new?protocol=influxdb2",
    "/export/metrics",
    "/sync",
    "/sync/new",
    "/sync/plant/delete",
    "/on-call",
    "/on-call/rotation?name=Operations",
    "/on-call/override?rotation=Operations",
    "/on-call/overrides/1/delete",
    "/search?q=db",
    "/keys",
    "/inventory",
    "/logs",
    "/availability",
    "/problems/20",
    "/problems/resolved",
    "/maps/1/items/3",
    "/dashboards/add-graph?module=20",
    "/dashboards/1/widgets/5",
    "/web-checks",
    "/agents/1/modules",
    "/settings/alerts",
    "/settings/rule?name=Critical",
    "/settings/compound?name=Everybody%20is%20slow",
    "/settings/rule",
    "/settings/rule/delete?name=Critical",
    "/settings/channel",
    "/settings/channel?name=Web",
    "/settings/channel?type=snmp",
    "/settings/channels",
    "/settings/compounds",
    "/settings/delivery",
    "/settings/config",
    "/settings/general",
    "/settings/groups",
    "/settings/groups/4",
    "/settings/groups/4/delete",
    "/settings/users",
    "/settings/users/role?name=sam",
    "/settings/users/delete?name=admin",
    "/settings/users/access?name=admin",
    "/settings/roles",
    "/settings/roles/operator",
    "/settings/password-policy",
    "/settings/pandora-api",
    "/import",
    "/import/report",
    "/settings/sql",
    "/account/access",
    "/agents/id:1/access",
    "/settings/audit",
    "/settings/audit/1",
    "/settings/audit-integrity",
    "/settings/audit-stream",
    "/settings/retention",
    "/settings/history",
    "/settings/encryption",
    "/settings/sign-in",
    "/settings/sessions",
    "/settings/sessions?user=admin",
    "/settings/sessions/reset-factors?user=admin",
    "/account",
    "/account/factors/totp",
    "/account/factors/passkey",
    "/account/factors/recovery-codes",
    "/cluster",
    "/cluster/jobs",
    "/cluster/storage",
    "/cluster/backups",
    "/cluster/actions",
    "/cluster/actions?order=roles&node=n2",
    "/cluster/actions?order=remove&node=n2",
    "/cluster/servers",
    "/cluster/accept",
    "/cluster/certificate",
    "/settings/certificate",
    "/settings/certificate/acme",
    "/settings/certificate/upload",
    "/cluster/drill",
    "/cluster/drills",
    "/cluster/drills/1",
    "/cluster/nodes/n2",
    "/cluster/nodes/n2/system",
    "/cluster/nodes/n2/access",
    "/cluster/nodes/n2/logs",
    "/cluster/nodes/n2/diagnostics",
    "/cluster/nodes/n2/restart",
    "/cluster/emergency",
    "/cluster/update",
];

/// Returns the source of axe-core.
pub(crate) fn load_axe() -> String {
    std::fs::read_to_string(AXE_PATH)
        .unwrap_or_else(|error| panic!("{AXE_PATH}: {error}; run scripts/web to install it"))
}

/// Returns the accessibility violations and the overflow of the current page, each prefixed with `label`. `axe` may be
/// empty if the page has already loaded it.
pub(crate) async fn check_page(driver: &Driver, axe: &str, width: u32, label: &str) -> Vec<String> {
    let mut findings = Vec::new();
    // On a phone, `innerWidth` grows with the content.
    let overflow_px = driver.run(&format!("return document.documentElement.scrollWidth - {width}")).await;
    if overflow_px.as_i64().unwrap() > 0 {
        let widest = "return [...document.querySelectorAll('main *, header *')].filter(e => e.getBoundingClientRect().right \
            > document.documentElement.clientWidth + 1 && !e.closest('.scroll, .vh')).slice(0, 3).map(e => e.outerHTML.slice(0, 120))";
        findings
            .push(format!("{label}: {overflow_px} px wider than the window: {}", driver.run(widest).await));
    }
    findings.extend(run_axe(driver, axe, SERIOUS_RULES, label).await);
    findings
}

/// Returns the serious violations. `axe` may be empty if the page has already loaded it.
async fn run_axe(driver: &Driver, axe: &str, options: &str, label: &str) -> Vec<String> {
    let check = format!(
        "{axe}; const done = arguments[arguments.length - 1]; axe.run({{ resultTypes: ['violations'], {options} }}).then(r => \
         done(r.violations.filter(v => ['serious', 'critical'].includes(v.impact)).map(v => v.id + ': ' + \
         v.nodes.slice(0, 3).map(n => n.html.slice(0, 160) + ' ' + (n.any[0]?.message ?? '')).join(' | '))))"
    );
    let violations = driver.run_async(&check).await;
    violations.as_array().unwrap().iter().map(|one| format!("{label}: {}", one.as_str().unwrap())).collect()
}

/// Damages the current page, which has loaded axe-core and has the size of a phone, and expects a finding for each fault.
async fn assert_faults_are_found(driver: &Driver) {
    let damage = "const wide = document.createElement('p'); wide.textContent = 'pale'; \
        Object.assign(wide.style, { width: '900px', maxWidth: 'none', color: '#777', background: '#888' }); \
        document.body.prepend(wide, document.createElement('button')); scrollTo(0, 0)";
    assert_eq!(driver.run(damage).await, json!(null));
    let findings = check_page(driver, "", 390, "damaged").await.join("\n");
    for expected in ["wider than the window", "color-contrast", "button-name"] {
        assert!(findings.contains(expected), "{expected} is not among the findings: {findings}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_page_is_accessible_and_fits_the_viewport() {
    let driver = Driver::start("looks").await;
    let axe = load_axe();
    let world = World::start().await;
    fixtures::fill(&world, 60).await;
    fixtures::add_alerts(&world).await;
    fixtures::add_problem_records(&world).await;
    crate::sync::add_remotes(&world).await;
    crate::export::add_target(&world).await;
    crate::credentials::add_used_credential(&world).await;
    crate::discovery::add_task(&world).await;
    crate::mibs::add_file(&world).await;
    crate::incidents::add_incident(&world).await;
    crate::custom_fields::add_fields(&world).await;
    crate::news_and_links::add_news_and_link(&world).await;
    crate::report_schedules::add_schedule(&world).await;
    crate::saved_graphs::add_graph(&world).await;
    crate::derived::add_derived(&world).await;
    crate::dashboards::add_dashboard(&world).await;
    crate::reports::add_report(&world).await;
    crate::policies::add_policy(&world).await;
    crate::maps::add_map(&world).await;
    crate::plugins::add_used_plugin(&world).await;
    crate::plugins::allow_uploads(&world).await;
    crate::programs::add_pending_command(&world).await;
    crate::providers::add_proxy(&world).await;
    crate::enrollment::add_identities(&world).await;
    crate::admission::add_pending_and_inventory(&world).await;
    crate::agent_contacts::add_contacts(&world).await;
    crate::remote_access::add_targets_and_sessions(&world).await;
    crate::traps::add_traps(&world).await;
    crate::traps::add_configuration(&world).await;
    crate::agent_config::add_configuration(&world).await;
    crate::on_call::add_rotation_with_override(&world).await;
    fixtures::add_certificate(&world, "lost").await;
    let base = format!("https://{}", world.listen);
    driver.goto(&base).await;
    driver.sign_in(&world.password().await).await;
    crate::roles::add_user(&world, "sam", "viewer", None).await;
    crate::api_tokens::create_token(&world, serde_json::json!({ "name": "ci", "user": "admin" })).await;
    driver.wait_text("Fault tolerance").await;
    let mut pages: Vec<String> = PAGES.iter().map(|page| (*page).to_owned()).collect();
    pages.push(format!("/p/{}", world.db.rows("SELECT token FROM tmessage WHERE id=1").await.unwrap()[0]));
    for object in ["dashboard", "map"] {
        pages.push(crate::share_links::share(&world, object, "admin").await);
    }
    pages.extend(["/manual", "/manual/how-to/notifications"].map(str::to_owned));
    let mut findings = Vec::new();
    for path in &pages {
        driver.goto(&format!("{base}{path}")).await;
        let loaded_text = match path.split('/').nth(1) {
            Some("p") => "Already acknowledged",
            Some("share") => "Updated",
            Some("manual") => "Manual",
            _ => "Times are in",
        };
        driver.wait_text(loaded_text).await;
        let mut axe_to_load = axe.as_str();
        for (width, height) in [(1440, 900), (390, 844)] {
            driver.set_viewport(width, height).await;
            for theme in ["light", "dark"] {
                driver.set_color_scheme(theme).await;
                let label = format!("{path} {theme} {width}");
                findings.extend(match theme {
                    "light" => check_page(&driver, std::mem::take(&mut axe_to_load), width, &label).await,
                    _ => run_axe(&driver, "", COLOR_RULES, &label).await,
                });
                if std::env::var_os("ELPIS_PICTURES").is_some() {
                    let path = if path.starts_with("/p/") { "link" } else { path };
                    let name = path.trim_matches('/').replace(['/', '?', '&', '=', '*'], "-");
                    driver.screenshot(&format!("{width}-{theme}-{name}")).await;
                }
            }
        }
    }
    assert!(findings.is_empty(), "{} findings:\n{}", findings.len(), findings.join("\n"));
    let errors: Vec<String> =
        driver.console_errors().await.into_iter().filter(|line| !line.contains("favicon")).collect();
    assert_eq!(json!(errors), json!([]), "the browser logged errors (check the content security policy)");
    assert_faults_are_found(&driver).await;
}
