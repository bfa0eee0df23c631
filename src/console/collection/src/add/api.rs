//! API handlers that probe, add and import hosts.

use super::{ADD_HOST, PROBE, host};
use crate::fields::{parse_fields, required};
use crate::placement;
use bytes::Bytes;
use elpis_api::agents::ImportRequest;
use elpis_api::discovery::HostFinding;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::json::{ApiResult, command_changes, json_response, parse_body};
use elpis_console_core::http::operation::{Field, body};
use elpis_monitor::format::group_label;
use elpis_monitor::setting::FieldType::{Secret, Text};

pub(super) fn probe_fields() -> Vec<Field> {
    vec![
        required(
            "target",
            "Host name or IP address. With :PORT, only that port is tried: by SNMP if there are credentials, otherwise by TCP",
        ),
        body("community", Secret, "SNMP community. Adding the host stores it as a credential"),
        body(
            "snmp_credential",
            Text,
            "Stored credential with the community, or NAME:sha256:aes128 for SNMPv3",
        ),
        body(
            "ports",
            Text,
            "TCP ports to try, such as 22,8000-8010 or none; empty = those of common services",
        ),
        body(
            "site",
            Text,
            "Site whose pollers probe the host, and which gets its agent; empty = that of the agent or group",
        ),
    ]
}

pub(super) fn add_fields() -> Vec<Field> {
    let own = vec![
        body("agent", Text, "Name of the agent; empty = the proposed one"),
        body("group", Text, "Group of the agent; empty = the built-in one for the kind of device"),
    ];
    [probe_fields(), own].concat()
}

pub(super) async fn probe(caller: Caller, body: Bytes) -> ApiResult {
    let input = parse_fields(&PROBE, &body)?;
    let host = Box::pin(super::probe::run(&caller, &input)).await?;
    let (mut choice, known) = host::propose(&caller, &host).await?;
    if !known.contains(&choice.agent) {
        let groups = placement::writable_groups(&caller, &caller.store()?).await?;
        placement::default_group(&groups, host::usual_group(&host))
            .unwrap_or_default()
            .clone_into(&mut choice.group);
    }
    let finding = |template: &str, check: &str, proposed: bool, result: &str| HostFinding {
        agent: choice.agent.clone(),
        group: choice.group.clone(),
        template: template.to_owned(),
        check: check.to_owned(),
        proposed,
        result: result.to_owned(),
    };
    let mut findings = Vec::new();
    for template in &host.templates {
        findings
            .extend(template.values.iter().map(|(check, value)| finding(&template.name, check, true, value)));
        findings
            .extend(template.excluded.iter().map(|(check, why)| finding(&template.name, check, false, why)));
    }
    findings.extend(choice.port_checks()?.iter().map(|module| finding("", &module.name, true, "open")));
    findings.extend(host.warnings.iter().map(|warning| finding("", "", false, warning)));
    Ok(json_response(&findings))
}

pub(super) async fn add(caller: Caller, body: Bytes) -> ApiResult {
    let input = parse_fields(&ADD_HOST, &body)?;
    let host = Box::pin(super::probe::run(&caller, &input)).await?;
    let (mut choice, _) = host::propose(&caller, &host).await?;
    let is_named = !input.get("agent").is_empty();
    if is_named {
        input.get("agent").clone_into(&mut choice.agent);
    }
    let store = caller.store()?;
    let groups = placement::writable_groups(&caller, &store).await?;
    let existing = store.agents_with_names(std::slice::from_ref(&choice.agent)).await?.pop();
    let existing = existing.and_then(|agent| groups.iter().find(|group| group.id == agent.group));
    let existing = existing.map(|group| (group.name.as_str(), is_named));
    choice.group = placement::choose(&groups, host::usual_group(&host), input.get("group"), existing)?;
    let mut changes = command_changes(&Box::pin(host::add(&caller, &host, &choice)).await?);
    if let Some(first) = changes.objects.first_mut() {
        let group = format!("the agent {} is in the group {}", choice.agent, group_label(&choice.group));
        first.summary = if first.summary.is_empty() { group } else { format!("{}; {group}", first.summary) };
    }
    Ok(json_response(&changes))
}

pub(super) async fn import(caller: Caller, body: Bytes) -> ApiResult {
    let ImportRequest { content, dry_run } = parse_body(&body)?;
    Ok(json_response(&Box::pin(super::import::run(&caller, &content, dry_run)).await?))
}
