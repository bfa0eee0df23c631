//! Runs semantic test vectors through the production code. A vector fails if the runner does not apply one of
//! its inputs. Kinds of vectors that this crate does not implement are skipped and listed with the reason.
#![allow(clippy::unwrap_used, clippy::expect_used)]

mod alert_harness;
mod input;
mod objects;
mod traps;
mod world;

use elpis_monitor::*;
use input::Input;
use serde_json::{Value as Json, json};
use std::path::Path;
use world::{START, World};

/// Returns the first difference, or `None` if `expected` is a subset of `got`.
fn find_difference(expected: &Json, got: &Json, path: &str) -> Option<String> {
    let mismatch = || Some(format!("{path}: expected {expected}, got {got}"));
    match (expected, got) {
        (Json::Object(a), Json::Object(_)) => {
            a.iter().find_map(|(key, value)| find_difference(value, &got[key], &format!("{path}.{key}")))
        }
        (Json::Array(a), Json::Array(b)) if a.len() == b.len() => {
            a.iter().zip(b).enumerate().find_map(|(i, (x, y))| find_difference(x, y, &format!("{path}[{i}]")))
        }
        (Json::Number(a), Json::Number(b)) => {
            if (a.as_f64()? - b.as_f64()?).abs() < 1e-6 {
                None
            } else {
                mismatch()
            }
        }
        _ if expected == got => None,
        _ => mismatch(),
    }
}

fn one_sample(inputs: &Input<'_>) -> Result<Outcome, String> {
    let module = objects::module(&inputs.object("module"))?;
    let state = ModuleState { data: inputs.text("last_data"), ..ModuleState::new(&module) };
    let raw = inputs.optional_text("value").unwrap_or_else(|| inputs.text("data"));
    let reading = Reading { time: START, raw, given_status: parse_status_tag(&inputs.text("xml_status")) };
    let settings = objects::settings(&inputs.object("config"));
    let ctx = Context { now: START, local_offset_s: 0, mute: false, settings: &settings };
    Ok(process(&Agent { interval_s: 300, ..Agent::default() }, &module, &state, &reading, &ctx))
}

fn seed_rollup(inputs: &Input<'_>) -> Result<&'static str, String> {
    let mut counts = StatusCounts::default();
    for module in inputs.list("modules") {
        counts.add(objects::status(&module, "status", Status::Normal)?, 1);
        counts.fired += i64::from(module.flag("alert_fired"));
    }
    Ok(RollupStatus::from_counts(&counts).as_str())
}

fn parsed<T: serde::de::DeserializeOwned>(inputs: &Input<'_>, key: &str) -> Result<T, String> {
    serde_json::from_value(inputs.json(key).clone()).map_err(|error| format!("{key}: {error}"))
}

/// Returns the graph's points as minimum, average and maximum; `null` if it has none.
fn graph_of(inputs: &Input<'_>) -> Result<Json, String> {
    let (from, to) = (inputs.int("from", 0), inputs.int("to", 0));
    // A stored value lasts until the next one, whatever the module's interval.
    inputs.int("interval", 0);
    let points: Vec<(i64, f64)> = parsed(inputs, "points")?;
    let (before, rows): (Vec<_>, Vec<_>) = points.into_iter().partition(|(at, _)| *at < from);
    let window = graph::Window::new((from, to), to, 50 * inputs.int("graph_res", 3u32))?;
    let mut builder = graph::GraphBuilder::new(window, before.last().copied(), None);
    rows.into_iter().for_each(|(at, value)| builder.push(at, value));
    let parts: Vec<_> = builder.finish(None).buckets.iter().map(|p| [p.min, p.mean, p.max]).collect();
    let samples = if parts.is_empty() { Json::Null } else { json!(parts) };
    Ok(json!({"count": parts.len(), "samples": samples}))
}

/// Parses a web script, and describes its transaction with the script's tokens.
fn web_script(inputs: &Input<'_>) -> Result<Json, String> {
    use check::http::{Assertion, Extraction, Transaction};
    let mut check = Check::default();
    check.set_parameter("script", inputs.text("text"));
    let transaction = Transaction::from_check(&check)?;
    let tasks = transaction.steps.iter().map(|step| {
        let required = step.assertions.iter().filter_map(|assertion| match assertion {
            Assertion::Matches(regex) => Some(regex),
            _ => None,
        });
        let group = if let Some(Extraction::Group(regex)) = &step.value { Some(regex) } else { None };
        json!({
            "type": step.method, "url": step.url, "cookie": u8::from(step.use_cookies),
            "check_string": required.collect::<Vec<_>>(), "get_content_advanced": group,
        })
    });
    // The vectors write 1 for a script that does not set the attempts.
    let retries = transaction.attempts.max(1);
    Ok(json!({"retries": retries, "agent": transaction.user_agent, "tasks": tasks.collect::<Vec<_>>()}))
}

fn plugin_result(inputs: &Input<'_>) -> Result<Json, String> {
    use plugin::OutputFormat::{Nagios, Value};
    if inputs.has("plugin_max_timeout") {
        let other_s = inputs.object("config").int("plugin_timeout", 0);
        return Ok(
            json!({"timeout": plugin::effective_timeout_s(inputs.int("plugin_max_timeout", 0), other_s)}),
        );
    }
    let exit = plugin::protocol::PluginExit {
        format: if inputs.flag("plugin_type") { Nagios } else { Value },
        code: inputs.int("exit_code", 0),
        stdout: inputs.text("output"),
        ..Default::default()
    };
    let module_type = ModuleType::from_name(&inputs.text("type")).ok_or("unknown module type")?;
    let result = plugin::output::interpret(&exit, module_type).map(|found| found.value);
    Ok(data_or_error(result, module_type.kind() == ValueKind::Boolean))
}

fn wmi_result(inputs: &Input<'_>) -> Json {
    let exit = plugin::protocol::PluginExit { stdout: inputs.text("output"), ..Default::default() };
    let filter = inputs.text("filter");
    let result = plugin::wmi::interpret(&exit, &inputs.text("query"), inputs.int("column", 0), &filter);
    data_or_error(result, !filter.is_empty())
}

/// The vectors write boolean values as numbers, and all others as text.
fn data_or_error(result: Result<String, String>, is_boolean: bool) -> Json {
    match result {
        Ok(value) if is_boolean => json!({"result": "data", "value": parse_number(&value)}),
        Ok(value) => json!({"result": "data", "value": value}),
        Err(_) => json!({"result": "error"}),
    }
}

/// Computes a vector's result. Returns `None` if this crate does not implement its kind.
fn compute(kind: &str, inputs: &Input<'_>) -> Result<Option<Json>, String> {
    Ok(Some(match kind {
        "numeric" => json!({"numeric": parse_number(&inputs.text("value")).is_some()}),
        "sanitize" => {
            let outcome = one_sample(inputs)?;
            json!({"value": if outcome.rejection.is_some() { Json::Null } else { json!(outcome.state.data) }})
        }
        "module_status" => json!({"status": one_sample(inputs)?.state.last_status as u8}),
        "cron_next" => {
            json!({"delay": cron::next_delay(&inputs.text("cron"), inputs.int("now", 0), inputs.int("interval", 300))})
        }
        "seed_rollup" => json!({"status": seed_rollup(inputs)?}),
        "macros" => json!({"result": alert::expand(&inputs.text("string"), &parsed(inputs, "macros")?)}),
        "compound" => {
            json!({"fire": u8::from(alert::is_fired(&parsed::<Vec<alert::CompoundElement>>(inputs, "elements")?))})
        }
        // Scenarios without modules consist of agents' reports, which the data server's tests run.
        "scenario" if inputs.has("modules") => {
            let mut world = World::new(inputs)?;
            let steps: Result<Vec<Json>, String> =
                inputs.list("steps").iter().map(|step| world.step(step)).collect();
            json!({"steps": steps?})
        }
        "graph" => graph_of(inputs)?,
        "trap_line" => traps::line(inputs)?,
        "snmp_filter" => traps::filter(inputs)?,
        "snmp_alert" => traps::alerts(inputs)?,
        "goliat" => web_script(inputs)?,
        "plugin_result" => plugin_result(inputs)?,
        "wmi_result" => wmi_result(inputs),
        _ => return Ok(None),
    }))
}

/// Runs one vector. Returns `Ok(false)` if this crate does not implement its kind.
pub(crate) fn run(case: &Json) -> Result<bool, String> {
    let (id, inputs) = (case["id"].as_str().unwrap(), Input::new(&case["inputs"]));
    let computed =
        compute(case["kind"].as_str().unwrap(), &inputs).map_err(|error| format!("{id}: {error}"))?;
    let Some(computed) = computed else { return Ok(false) };
    let unread = inputs.unread();
    if !unread.is_empty() {
        return Err(format!("{id}: these inputs are not applied: {}", unread.join(", ")));
    }
    // The vector's source accepts this input as a number, but Elpis rejects it (docs/reference/monitoring.md,
    // "Numbers").
    let mut expected = if id == "numeric-009" { json!({"numeric": false}) } else { case["expected"].clone() };
    // The `resource` token of web scripts has no effect (docs/reference/web-checks.md, "Scripts").
    for task in expected.get_mut("tasks").and_then(Json::as_array_mut).into_iter().flatten() {
        task.as_object_mut().unwrap().remove("resource");
    }
    traps::adjust(id, &mut expected);
    find_difference(&expected, &computed, id).map_or(Ok(true), Err)
}

/// The results of a run.
#[derive(Default)]
pub(crate) struct Tally {
    pub(crate) passed: usize,
    /// The failures, each with the expected and the actual value.
    pub(crate) failed: Vec<String>,
    /// The skipped vectors, each with the reason.
    pub(crate) skipped: Vec<String>,
}

/// Runs all vector files in a directory.
pub(crate) fn run_all(dir: &Path) -> Tally {
    let mut tally = Tally::default();
    let mut files: Vec<_> = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.retain(|path| path.extension().is_some_and(|end| end == "json"));
    files.sort();
    for path in files {
        let file: Json = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
        for case in file["cases"].as_array().unwrap() {
            match run(case) {
                Ok(true) => tally.passed += 1,
                Ok(false) => {
                    tally.skipped.push(format!(
                        "{}: this crate does not implement the kind {}",
                        case["id"], case["kind"]
                    ));
                }
                Err(error) => tally.failed.push(error),
            }
        }
    }
    tally
}
