//! `elpis check …`.

use super::check_test;
use super::check_test::print_notice;
use crate::cli::{Check, CheckAdd, CheckFiles, GlobalOptions};
use crate::commands::generated::Spec;
use crate::commands::io::api::parse;
use crate::commands::io::table::print_outcome;
use crate::commands::io::{edit, text_file};
use crate::commands::monitoring::agent_selection::{AGENTS_HELP, filter_by_agents};
use crate::locate::ClusterClient;
use anyhow::Result;
use clap::Arg;
use elpis_api::checks::{AddCheckRequest, AddedCheck, AddedChecks, TestCheckRequest};
use elpis_client::bulk_checks::add_checks_in_bulk;
use elpis_monitor::format::count_of;
use elpis_monitor::time::format_duration;
use elpis_node_api::Method;
use serde_json::json;
use std::path::Path;

/// Maximum size of a file of checks in bytes.
const MAX_CHECKS_FILE_BYTES: u64 = 4 << 20;

pub(crate) async fn check(cluster: &ClusterClient, scope: &GlobalOptions, command: Check) -> Result<()> {
    match command {
        Check::Set { pattern, agent, settings, dry_run } => {
            let settings = edit::setting_values(&settings)?;
            let selector = edit::ModuleSelector { name: pattern, agent, checks: true, expect_single: false };
            edit::set_modules(cluster, scope, selector, settings, dry_run).await?;
        }
        Check::Test { check, agent, site, files } => {
            let AddCheckRequest { script, ca, .. } = read_check_files(&files)?;
            check_test::run(cluster, scope, TestCheckRequest { check, agent, script, ca, site }).await?;
        }
        Check::Add(CheckAdd { from: Some(file), agent, site, interval, existing_agent, files, .. }) => {
            let documents = read_check_files(&files)?;
            let request = |check| AddCheckRequest {
                check,
                agent: agent.clone(),
                site: site.clone(),
                interval_s: interval.into(),
                existing_agent,
                ..documents.clone()
            };
            let result =
                add_checks_in_bulk(cluster, read_checks(&file)?.into_iter().map(request).collect()).await?;
            let AddedChecks { added: total, new, .. } = result;
            let text = match total - new {
                0 => format!("{} added{}", count_of(new, "check"), interval_suffix(interval)),
                existing => format!(
                    "{} added; {existing} already existed and {} not changed",
                    count_of(new, "check"),
                    if existing == 1 { "was" } else { "were" }
                ),
            };
            print_outcome(scope, &json!(result), &text);
            if !result.created_agents.is_empty() {
                let names = elpis_monitor::format::ellipsize(&result.created_agents.join(", "), 300);
                print_notice(scope, &format!("Agents that did not exist and were created: {names}"));
            }
        }
        Check::Add(CheckAdd { check, agent, site, name, interval, existing_agent, files, .. }) => {
            let check = check.unwrap_or_default();
            let body = json!(AddCheckRequest {
                check,
                agent,
                site,
                name,
                interval_s: interval.into(),
                existing_agent,
                ..read_check_files(&files)?
            });
            let added = cluster.call_api(Method::POST, "/api/v1/checks", Some(&body)).await?;
            let AddedCheck { id, agent, name, new, notice, also_added, url, .. } = parse(&added)?;
            let text = match new {
                false if !also_added.is_empty() => {
                    format!("check {id} ({name}) of agent {agent} already exists")
                }
                false => {
                    format!("check {id} ({name}) of agent {agent} already exists; nothing was changed")
                }
                true if !url.is_empty() => format!("check {id} ({name}) added to agent {agent}"),
                true => format!("check {id} ({name}) added to agent {agent}{}", interval_suffix(interval)),
            };
            print_outcome(scope, &added, &text);
            also_added.iter().for_each(|name| print_notice(scope, &format!("also added: {name}")));
            print_notice(scope, &notice);
            if !url.is_empty() {
                print_notice(
                    scope,
                    "Let the job call this secret URL when it has succeeded, for example with curl -fsS:",
                );
                print_notice(scope, &url);
            }
        }
    }
    Ok(())
}

pub(super) fn specs() -> Vec<Spec> {
    vec![
        Spec::new("check list")
            .extra(Arg::new("agent").long("agent").value_name("AGENTS").help(AGENTS_HELP))
            .before(filter_by_agents)
            .table(&["id", "agent", "name", "type", "target", "interval", "status"], "no checks yet"),
        Spec::new("check url")
            .about("Print the secret URL of a push check, and create it if the check has none")
            .message("{url}"),
        Spec::new("check rotate-url").message("{url}"),
    ]
}

/// Returns a request that has only the contents of the files.
fn read_check_files(files: &CheckFiles) -> Result<AddCheckRequest> {
    let read = |file: &Option<std::path::PathBuf>| {
        file.as_deref().map(|file| text_file::read(file, MAX_CHECKS_FILE_BYTES))
    };
    Ok(AddCheckRequest {
        script: read(&files.script).transpose()?,
        ca: read(&files.ca).transpose()?,
        ..Default::default()
    })
}

/// Formats the parsed `--interval` as a suffix for a confirmation message.
fn interval_suffix(interval_s: Option<u32>) -> String {
    interval_s.map_or_else(String::new, |seconds| format!(", to run every {}", format_duration(seconds)))
}

/// Reads checks from a file, one per line. Empty lines and lines that start with `#` are skipped.
fn read_checks(file: &Path) -> Result<Vec<String>> {
    let text = text_file::read(file, MAX_CHECKS_FILE_BYTES)?;
    anyhow::ensure!(
        !lists_hosts(&text),
        "the file lists hosts instead of checks such as `ping web-1`; import them with `elpis agent import {}`",
        file.display()
    );
    Ok(parse_checks(&text))
}

/// Returns whether a text is a list of hosts, in which no line is a check.
fn lists_hosts(text: &str) -> bool {
    let is_check = |line: &String| elpis_monitor::check::definition::parse(line, None, 0).is_ok();
    elpis_monitor::host_list::parse(text).is_ok() && !parse_checks(text).iter().any(is_check)
}

/// Parses a list of checks, skipping comments. Undoes the curly quotes of word processors and the quotes that
/// spreadsheets put around a whole line.
fn parse_checks(text: &str) -> Vec<String> {
    let normalized = text.replace(['\u{201c}', '\u{201d}', '\u{201e}'], "\"").replace('\u{a0}', " ");
    let lines =
        normalized.split(['\n', '\r']).map(|line| line.trim().trim_end_matches([';', ',']).trim_end());
    let unquote = |line: &str| match line.strip_prefix('"').and_then(|line| line.strip_suffix('"')) {
        Some(inner) => inner.replace("\"\"", "\""),
        None => line.to_owned(),
    };
    lines.map(unquote).filter(|line| !line.is_empty() && !line.starts_with('#')).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_check_lists_from_editors_and_spreadsheets() {
        let expected = ["tcp a:1", "tcp b:2 expect \"x y\""];
        let text = "tcp a:1\r\n\r\n# mail\r\ntcp b:2 expect \u{201c}x y\u{201d}\r\n";
        for text in [text, "tcp a:1;\n\"tcp b:2 expect \"\"x y\"\"\""] {
            assert_eq!(parse_checks(text), expected);
            assert!(!lists_hosts(text));
        }
        assert!(
            lists_hosts("name,address,group,tags\nweb-1,10.0.0.1,Web,a\n") && lists_hosts("web-1\nweb-2\n")
        );
    }

    #[test]
    fn request_body_omits_unset_options() {
        let request = AddCheckRequest { check: "tcp a:1".into(), ..AddCheckRequest::default() };
        assert_eq!(json!(request), json!({ "check": "tcp a:1" }));
        let (agent, name) = (Some("b".into()), Some("c".into()));
        let request = AddCheckRequest {
            check: "ping a".into(),
            agent,
            name,
            interval_s: Some(5).into(),
            ..AddCheckRequest::default()
        };
        assert_eq!(json!(request), json!({ "check": "ping a", "agent": "b", "name": "c", "interval_s": 5 }));
    }
}
