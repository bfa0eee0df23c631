//! `elpis history …`: configures the history database and shows its status.

use super::{edit, time};
use crate::cli::{History, Scope};
use crate::locate::Cluster;
use crate::output::{self, cell};
use anyhow::{Result, bail, ensure};
use elpis_node_api::Method;
use serde_json::Value;
use std::time::{Duration, Instant};

const PATH: &str = "/api/v1/history";
/// Time allowed for the nodes to create a history database.
const MAKING: Duration = Duration::from_secs(180);

pub(super) async fn order(cluster: &Cluster, scope: &Scope, order: History) -> Result<()> {
    match order {
        History::Set { here, settings, same_host, anew, take_over } => {
            let mut wanted = edit::wanted(&settings)?;
            if here {
                wanted["url"] = "here".into();
            }
            let [same_host, anew, take_over] = [same_host, anew, take_over].map(u8::from);
            let path = format!("{PATH}?same_host={same_host}&anew={anew}&take_over={take_over}");
            let begin = Instant::now();
            let done = loop {
                let answer = cluster.api(Method::PATCH, &path, Some(&wanted)).await?;
                // An `error` field means that the database is still being created.
                let Some(why) = answer["error"].as_str() else { break answer };
                ensure!(begin.elapsed() < MAKING, "{}", output::safe(why));
            };
            edit::changed(scope, &done, false);
        }
        History::Test { settings } => {
            let wanted = edit::wanted(&settings)?;
            let look = cluster.api(Method::POST, &format!("{PATH}/test"), Some(&wanted)).await?;
            tested(scope, &look)?;
        }
        History::Off { forget } => {
            let path = format!("{PATH}?forget={}", u8::from(forget));
            edit::changed(scope, &cluster.api(Method::DELETE, &path, None).await?, false);
        }
        History::ReleaseHold => {
            edit::changed(scope, &cluster.api(Method::DELETE, &format!("{PATH}/hold"), None).await?, false);
        }
        History::Status => {
            let status = cluster.api(Method::GET, PATH, None).await?;
            match scope.json {
                true => output::json(&status),
                false => said(&status).iter().for_each(|line| output::line(&output::safe(line))),
            }
            edit::print_notice(scope, &status);
        }
    }
    Ok(())
}

/// Warns if a list is shorter than `limit` and older entries may be missing because the history database is
/// unreachable. The list response has no field for this.
pub(super) async fn say_if_away(cluster: &Cluster, what: &str, list: &Value, limit: u32, from: Option<i64>) {
    if list.as_array().is_some_and(|rows| rows.len() >= limit as usize) {
        return;
    }
    match cluster.api(Method::GET, PATH, None).await {
        Ok(status) if is_away(&status, what, from) => say_away(what),
        Ok(_) => {}
        Err(error) => eprintln!("elpis: cannot determine whether older {what} are missing: {error:#}"),
    }
}

pub(super) fn say_away(what: &str) {
    eprintln!(
        "elpis: older {what} may be missing because the history database is unreachable; see `elpis \
         history status`"
    );
}

/// Returns whether the history database is unreachable and holds the only copy of some data since `from`.
fn is_away(status: &Value, what: &str, from: Option<i64>) -> bool {
    let course = if what == "events" { &status["events"] } else { status };
    let moved = course["watermark"].as_i64().unwrap_or(0);
    status["configured"] == true && status["reachable"] == false && from.unwrap_or(0) < moved
}

fn tested(scope: &Scope, look: &Value) -> Result<()> {
    let problem = look["problem"].as_str().unwrap_or_default();
    if scope.json {
        output::json(look);
    } else if problem.is_empty() {
        let (url, server, host) = (cell(look, "url"), cell(look, "server"), cell(look, "host"));
        output::line(&output::safe(&format!("{url} can be used: {server} on {host}")));
        if look["same_host"] == true {
            output::line(
                "it runs on the same host as the main database, so `elpis history set` requires \
                 --same-host",
            );
        }
    } else {
        for statement in look["statements"].as_array().into_iter().flatten().filter_map(Value::as_str) {
            output::line(&output::safe(&format!("{statement};")));
        }
    }
    if !problem.is_empty() {
        bail!("{}", output::safe(problem));
    }
    Ok(())
}

/// Formats the status of the history database.
fn said(status: &Value) -> Vec<String> {
    if status["configured"] != true {
        return vec!["no history database is configured; see `elpis history set --help`".to_owned()];
    }
    let mut lines = vec![format!(
        "{}: {}",
        place(status),
        match status["problem"].as_str() {
            None | Some("") => "reachable".to_owned(),
            Some(problem) => problem.to_owned(),
        }
    )];
    lines.push(match status["moves"] == true {
        true => format!("samples are archived after {} days", status["days"]),
        false => "samples are no longer archived; those already archived remain readable".to_owned(),
    });
    let at = |name: &str| status[name].as_i64().unwrap_or(0);
    lines.push(match (at("copied_until"), at("watermark")) {
        (0, _) => format!("{} samples copied; the first pass is still running", at("rows")),
        (copied, 0) => format!("{} samples copied, complete up to {}", at("rows"), time::show(copied)),
        (copied, moved) => format!(
            "{} samples copied, complete up to {}; those before {} are only in the history database",
            at("rows"),
            time::show(copied),
            time::show(moved)
        ),
    });
    lines.extend(of_events(status));
    lines
}

/// Formats the archiving status of events, or returns `None` if event archiving is off and has never copied
/// any.
fn of_events(status: &Value) -> Option<String> {
    let (days, events) = (status["event_days"].as_i64().unwrap_or(0), &status["events"]);
    let at = |name: &str| events[name].as_i64().unwrap_or(0);
    let moves = match (days, status["moves"] == true) {
        (0, _) if at("rows") == 0 => return None,
        (0, _) | (_, false) => "events are no longer archived".to_owned(),
        (days, true) => format!("events are archived after {days} days"),
    };
    let only = match at("watermark") {
        0 => String::new(),
        moved => format!("; most of those before {} are only in the history database", time::show(moved)),
    };
    Some(format!("{moves}; {} copied{only}", at("rows")))
}

/// Formats the location of the history database: its URL, or the nodes that run it.
fn place(status: &Value) -> String {
    let nodes = status["nodes"].as_array().into_iter().flatten().filter_map(Value::as_str);
    let nodes: Vec<&str> = nodes.collect();
    match (status["here"] == true, nodes.split_first()) {
        (false, _) => cell(status, "url"),
        (true, None) => "on the nodes".to_owned(),
        (true, Some((first, []))) => format!("on {first}, with no replica yet"),
        (true, Some((first, others))) => format!("on {first}, with a replica on {}", others.join(" and ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn an_operator_reads_how_far_it_is() {
        assert!(said(&json!({ "configured": false }))[0].contains("no history database is configured"));
        let mut status = json!({
            "configured": true, "moves": true, "url": "mysql://me@h:3306/old", "days": 30, "problem": "",
            "rows": 5, "copied_until": 0, "watermark": 0,
        });
        assert_eq!(
            said(&status),
            [
                "mysql://me@h:3306/old: reachable",
                "samples are archived after 30 days",
                "5 samples copied; the first pass is still running"
            ]
        );
        (status["problem"], status["moves"]) = ("unreachable".into(), false.into());
        (status["copied_until"], status["watermark"]) = (172_800.into(), 86_400.into());
        let lines = said(&status);
        assert_eq!(lines[0], "mysql://me@h:3306/old: unreachable");
        status["here"] = true.into();
        for (nodes, said) in [
            (json!([]), "on the nodes: unreachable"),
            (json!(["n3"]), "on n3, with no replica yet: unreachable"),
            (json!(["n3", "n2"]), "on n3, with a replica on n2: unreachable"),
        ] {
            status["nodes"] = nodes;
            assert_eq!(super::said(&status)[0], said);
        }
        assert!(
            lines[1].starts_with("samples are no longer archived")
                && lines[2].contains("are only in the history database"),
            "{lines:?}"
        );
        assert!(!is_away(&status, "values", None), "reachability is unknown");
        status["reachable"] = false.into();
        assert!(is_away(&status, "values", None) && !is_away(&status, "values", Some(86_400)));
        assert!(!is_away(&status, "events", None), "no events have been archived");
        (status["event_days"], status["events"]) = (90.into(), json!({ "rows": 4, "watermark": 0 }));
        assert_eq!(said(&status)[3], "events are no longer archived; 4 copied");
        status["moves"] = true.into();
        assert_eq!(said(&status)[3], "events are archived after 90 days; 4 copied");
        status["events"]["watermark"] = 86_400.into();
        assert!(said(&status)[3].contains("4 copied; most of those before "));
    }
}
