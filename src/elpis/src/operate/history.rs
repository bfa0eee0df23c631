//! The history database.

use super::{change, time};
use crate::cli::{History, Scope};
use crate::find::Cluster;
use crate::output::{self, cell};
use anyhow::{Result, bail, ensure};
use elpis_node_api::Method;
use serde_json::Value;
use std::time::{Duration, Instant};

const PATH: &str = "/api/v1/history";
/// So long the nodes may take to make a history database.
const MAKING: Duration = Duration::from_secs(180);

pub(super) async fn order(cluster: &Cluster, scope: &Scope, order: History) -> Result<()> {
    match order {
        History::Set { here, settings, same_host, anew, take_over } => {
            let mut wanted = change::wanted(&settings)?;
            if here {
                wanted["url"] = "here".into();
            }
            let [same_host, anew, take_over] = [same_host, anew, take_over].map(u8::from);
            let path = format!("{PATH}?same_host={same_host}&anew={anew}&take_over={take_over}");
            let begin = Instant::now();
            let done = loop {
                let answer = cluster.api(Method::PATCH, &path, Some(&wanted)).await?;
                // It is still being made.
                let Some(why) = answer["error"].as_str() else { break answer };
                ensure!(begin.elapsed() < MAKING, "{}", output::safe(why));
            };
            change::changed(scope, &done, false);
        }
        History::Test { settings } => {
            let wanted = change::wanted(&settings)?;
            let look = cluster.api(Method::POST, &format!("{PATH}/test"), Some(&wanted)).await?;
            tested(scope, &look)?;
        }
        History::Off { forget } => {
            let path = format!("{PATH}?forget={}", u8::from(forget));
            change::changed(scope, &cluster.api(Method::DELETE, &path, None).await?, false);
        }
        History::ReleaseHold => {
            change::changed(scope, &cluster.api(Method::DELETE, &format!("{PATH}/hold"), None).await?, false);
        }
        History::Status => {
            let status = cluster.api(Method::GET, PATH, None).await?;
            match scope.json {
                true => output::json(&status),
                false => said(&status).iter().for_each(|line| output::line(&output::safe(line))),
            }
            change::print_notice(scope, &status);
        }
    }
    Ok(())
}

/// Says, beside a list that is shorter than `limit`, that older entries may be missing: the list has no place for it.
pub(super) async fn say_if_away(cluster: &Cluster, what: &str, list: &Value, limit: u32, from: Option<i64>) {
    if list.as_array().is_some_and(|rows| rows.len() >= limit as usize) {
        return;
    }
    match cluster.api(Method::GET, PATH, None).await {
        Ok(status) if is_away(&status, what, from) => say_away(what),
        Ok(_) => {}
        Err(error) => eprintln!("elpis: nobody says whether older {what} are missing: {error:#}"),
    }
}

pub(super) fn say_away(what: &str) {
    eprintln!(
        "elpis: older {what} may be missing: the history database cannot be reached; `elpis history status` says why"
    );
}

/// PURE: whether some since that time are only where nobody answers.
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
                "it runs on the machine of the main database; `set` takes it with --same-host alone",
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

/// PURE: what an operator reads.
fn said(status: &Value) -> Vec<String> {
    if status["configured"] != true {
        return vec![
            "there is no history database; `elpis history set --help` says how to name one".to_owned(),
        ];
    }
    let mut lines = vec![format!(
        "{}: {}",
        place(status),
        match status["problem"].as_str() {
            None | Some("") => "it answers".to_owned(),
            Some(problem) => problem.to_owned(),
        }
    )];
    lines.push(match status["moves"] == true {
        true => format!("samples move there after {} days", status["days"]),
        false => "no more samples move there; those that did can be seen".to_owned(),
    });
    let at = |name: &str| status[name].as_i64().unwrap_or(0);
    lines.push(match (at("copied_until"), at("watermark")) {
        (0, _) => format!("{} samples copied; the first pass is not over", at("rows")),
        (copied, 0) => format!("{} samples copied, all before {}", at("rows"), time::show(copied)),
        (copied, moved) => format!(
            "{} samples copied, all before {}; those before {} are only there",
            at("rows"),
            time::show(copied),
            time::show(moved)
        ),
    });
    lines.extend(of_events(status));
    lines
}

/// PURE: the same of events, unless they never moved.
fn of_events(status: &Value) -> Option<String> {
    let (days, events) = (status["event_days"].as_i64().unwrap_or(0), &status["events"]);
    let at = |name: &str| events[name].as_i64().unwrap_or(0);
    let moves = match (days, status["moves"] == true) {
        (0, _) if at("rows") == 0 => return None,
        (0, _) | (_, false) => "no more events move there".to_owned(),
        (days, true) => format!("events move there after {days} days"),
    };
    let only = match at("watermark") {
        0 => String::new(),
        moved => format!("; most of those before {} are only there", time::show(moved)),
    };
    Some(format!("{moves}; {} copied{only}", at("rows")))
}

/// PURE: where it is.
fn place(status: &Value) -> String {
    let nodes = status["nodes"].as_array().into_iter().flatten().filter_map(Value::as_str);
    let nodes: Vec<&str> = nodes.collect();
    match (status["here"] == true, nodes.split_first()) {
        (false, _) => cell(status, "url"),
        (true, None) => "on the nodes".to_owned(),
        (true, Some((first, []))) => format!("on {first}, with no other copy yet"),
        (true, Some((first, others))) => format!("on {first}, with a copy on {}", others.join(" and ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn an_operator_reads_how_far_it_is() {
        assert!(said(&json!({ "configured": false }))[0].contains("there is no history database"));
        let mut status = json!({
            "configured": true, "moves": true, "url": "mysql://me@h:3306/old", "days": 30, "problem": "",
            "rows": 5, "copied_until": 0, "watermark": 0,
        });
        assert_eq!(
            said(&status),
            [
                "mysql://me@h:3306/old: it answers",
                "samples move there after 30 days",
                "5 samples copied; the first pass is not over"
            ]
        );
        (status["problem"], status["moves"]) = ("it is away".into(), false.into());
        (status["copied_until"], status["watermark"]) = (172_800.into(), 86_400.into());
        let lines = said(&status);
        assert_eq!(lines[0], "mysql://me@h:3306/old: it is away");
        status["here"] = true.into();
        for (nodes, said) in [
            (json!([]), "on the nodes: it is away"),
            (json!(["n3"]), "on n3, with no other copy yet: it is away"),
            (json!(["n3", "n2"]), "on n3, with a copy on n2: it is away"),
        ] {
            status["nodes"] = nodes;
            assert_eq!(super::said(&status)[0], said);
        }
        assert!(lines[1].starts_with("no more") && lines[2].contains("are only there"), "{lines:?}");
        assert!(!is_away(&status, "values", None), "it is not said whether it answers");
        status["reachable"] = false.into();
        assert!(is_away(&status, "values", None) && !is_away(&status, "values", Some(86_400)));
        assert!(!is_away(&status, "events", None), "none has moved");
        (status["event_days"], status["events"]) = (90.into(), json!({ "rows": 4, "watermark": 0 }));
        assert_eq!(said(&status)[3], "no more events move there; 4 copied");
        status["moves"] = true.into();
        assert_eq!(said(&status)[3], "events move there after 90 days; 4 copied");
        status["events"]["watermark"] = 86_400.into();
        assert!(said(&status)[3].contains("4 copied; most of those before "));
    }
}
