//! Runs a check once without saving it.
//!
//! The console runs the test itself, with the network server's prober and limits. Both services have the same network
//! access and no capabilities: ICMP uses unprivileged ping sockets. In a site, a poller runs it.

use super::agent::MissingAgent;
use super::service::parse_requests;
use crate::sites::vantage;
use axum::http::StatusCode;
use elpis_api::checks::{AddCheckRequest, CheckTest, OfferedMetric, TestCheckRequest, TestedSeries};
use elpis_console_admin::pinning;
use elpis_console_core::app::App;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::error::ApiError;
use elpis_i18n::tr;
use elpis_monitor::check::metrics::{Series, series_module};
use elpis_monitor::check::plugin;
use elpis_monitor::format::ellipsize;
use elpis_monitor::{
    Agent, Context, FlipFlop, GlobalSettings, Module, ModuleState, Reading, Status, ValueKind,
    format_with_precision, parse_number, process,
};
use elpis_probe::{ProbeRequest, TestRun};
use elpis_store::NewCheck;
use elpis_store::credentials::referenced_names;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

/// Maximum number of concurrent test runs of checks.
const MAX_CHECK_TESTS: usize = 4;

struct TestPermits(Arc<Semaphore>);

impl Default for TestPermits {
    fn default() -> TestPermits {
        TestPermits(Arc::new(Semaphore::new(MAX_CHECK_TESTS)))
    }
}

/// Longer than a check with the default settings takes to fail: two attempts of 20 seconds.
const TEST_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum length of a value or an error, in characters.
const MAX_TEXT_LEN: usize = 1000;

pub(super) async fn run(caller: &Caller, request: TestCheckRequest) -> Result<CheckTest, ApiError> {
    let TestCheckRequest { check, agent, script, ca, site } = request;
    let setting = vantage::parse(site.as_deref())?;
    let request = AddCheckRequest { check, agent, script, ca, site, ..AddCheckRequest::default() };
    let (checks, missing) = parse_requests(&caller.store()?, vec![request]).await?;
    let agent = checks.first().and_then(|new| new.agent.as_deref()).unwrap_or_default();
    let stored = caller.store()?.resolve_agent(agent, caller.now()).await?;
    let site = vantage::choose_site(caller, &setting, stored.as_ref().map(|row| &row.agent)).await?;
    run_parsed(caller, checks.first(), &missing, &site).await
}

/// Runs one of the checks that [`parse_requests`] has returned, in a site that the caller may use; empty = on this node.
pub(crate) async fn run_parsed(
    caller: &Caller,
    new: Option<&NewCheck>,
    missing: &BTreeMap<String, MissingAgent>,
    site: &str,
) -> Result<CheckTest, ApiError> {
    let app = caller.app();
    let parsed = new.and_then(|new| Some((new, new.module.check.as_ref()?)));
    let (new, check) = parsed.ok_or_else(|| ApiError::bad_request("only network checks can be tested"))?;
    if new.module.is_push() {
        return Err(ApiError::bad_request("a push check has nothing to run; add it, and call its URL"));
    }
    let _permit = acquire_permit(app)?;
    // The text to send and the SNMP community may be credentials, so they are not recorded.
    let port = if check.port == 0 { String::new() } else { format!(" port {}", check.port) };
    let mut description = format!("tested {} on {}{port}", new.module.module_type.name(), check.target);
    if !check.parameter("plugin").is_empty() {
        description += &format!(" with the plugin {}", check.parameter("plugin"));
    }
    description.extend(referenced_names(check).iter().map(|name| format!(" with the credential {name}")));
    let name = new.agent.clone().unwrap_or_default();
    let stored = caller.store()?.resolve_agent(&name, app.now()).await?;
    description += &vantage::describe(site);
    let agent = stored.map_or_else(|| Agent { name, ..Agent::default() }, |row| row.agent);
    let target = if check.target == "auto" { &agent.address } else { &check.target };
    let mut resolved = caller.store()?.credentials_of(check).await?.resolve_in(check, target, site);
    plugin::add_macros(&mut resolved, &agent, &new.module);
    caller.audit_local_change(&description).await?;

    let (started, request) =
        (Instant::now(), ProbeRequest { check: &resolved, kind: new.module.module_type, target });
    let TestRun { poller, found } = Box::pin(vantage::of(caller, site).test(request, TEST_TIMEOUT)).await;
    let result = match found {
        Ok(value) => {
            let status = new.module.reported_status(value.status, &value.raw);
            let offer = |(select, description, modules)| OfferedMetric { select, description, modules };
            CheckTest {
                series: value
                    .series
                    .iter()
                    .map(|series| describe_series(&new.module, series, app.now()))
                    .collect(),
                exporter: value.template,
                metrics: value.offers.into_iter().map(offer).collect(),
                ..evaluate(&new.module, value.raw, status, &value.note, app.now())
            }
        }
        Err(why) => without_value(&why),
    };
    let duration_ms = u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
    let node = app.node.get().await.ok().and_then(|status| {
        status.nodes.iter().find(|node| Some(node.id) == status.node).map(|node| node.name.clone())
    });
    let node = if site.is_empty() { node } else { poller };
    let (node, agent) = (node.unwrap_or_default(), new.agent.clone().unwrap_or_default());
    let store = caller.store()?;
    let pin_warning = Box::pin(pinning::service::test_run_warning(&store, &agent, &node, app.now())).await?;
    Ok(CheckTest {
        duration_ms,
        node,
        agent,
        pin_warning: pin_warning.unwrap_or_default(),
        agent_exists: missing.is_empty(),
        notice: missing.values().next().map(|agent| agent.advance_notice()).unwrap_or_default(),
        ..result
    })
}

/// Takes one of the node's permits for contacting a target on a user's request.
pub(crate) fn acquire_permit(app: &App) -> Result<OwnedSemaphorePermit, ApiError> {
    app.state::<TestPermits>().0.clone().try_acquire_owned().map_err(|_| {
        let text = format!("{MAX_CHECK_TESTS} tests are already running on this node; try again in a minute");
        ApiError::new(StatusCode::TOO_MANY_REQUESTS, text)
    })
}

fn describe_series(check: &Module, series: &Series, now: i64) -> TestedSeries {
    let value = series.value.filter(|value| value.is_finite());
    let summary = match (series.value, value) {
        (_, Some(value)) => {
            let module = Module { flip_flop: FlipFlop::default(), ..series_module(check, series) };
            let shown = module.display_value(&value.to_string());
            match evaluate(&module, value.to_string(), None, "", now).status {
                status if status == Status::Normal.as_str() => shown,
                status => format!("{shown} ({})", tr(&status)),
            }
        }
        (None, _) => "a rate needs two runs".to_owned(),
        (Some(_), _) => "undefined at present".to_owned(),
    };
    TestedSeries { name: series.name.clone(), value, summary }
}

fn without_value(why: &str) -> CheckTest {
    let error = ellipsize(why, MAX_TEXT_LEN);
    CheckTest {
        status: Status::Unknown.as_str().to_owned(),
        summary: error.clone(),
        error,
        ..CheckTest::default()
    }
}

/// Evaluates a probe's value as the data server evaluates a check's first result. `note` says why a target is down.
fn evaluate(module: &Module, raw: String, given_status: Option<Status>, note: &str, now: i64) -> CheckTest {
    if module.module_type.kind() == ValueKind::Rate && parse_number(&raw).is_some() {
        let value = ellipsize(raw.trim(), MAX_TEXT_LEN);
        let summary = format!("the counter is at {value}; a rate needs two runs");
        return CheckTest {
            status: Status::Normal.as_str().to_owned(),
            value: Some(value),
            summary,
            ..CheckTest::default()
        };
    }
    let settings = GlobalSettings::default();
    let context = Context { now, local_offset_s: 0, mute: true, settings: &settings };
    let reading = Reading { time: now, raw, given_status };
    let state = process(&Agent::default(), module, &ModuleState::default(), &reading, &context).state;
    match state.status {
        Status::NotInit | Status::Unknown if state.last_error.is_empty() => {
            without_value("the response has no value")
        }
        Status::NotInit | Status::Unknown => without_value(&state.last_error),
        status => {
            let (error, shown) = (ellipsize(note, MAX_TEXT_LEN), module.format_value(&state.data));
            let value = match module.is_text() {
                true => ellipsize(&state.data, MAX_TEXT_LEN),
                false => format_with_precision(&state.data, 5),
            };
            let summary = if error.is_empty() { shown } else { format!("{shown}: {error}") };
            CheckTest {
                status: status.as_str().to_owned(),
                value: Some(value),
                error,
                summary,
                ..CheckTest::default()
            }
        }
    }
}
