//! The call that lists and counts events.

use super::time::{format_local, parse_local};
use super::{CallResult, Context};
use crate::pandora_api::ids::{IdMap, native_event};
use crate::pandora_api::reply::{Cell, Reply, Row, Table, raw, text};
use elpis_access::Permission::Acknowledge;
use elpis_console_core::http::error::ApiError;
use elpis_monitor::GroupId;
use elpis_pandora::Kind;
use elpis_store::pandora::api::{EventRecord, EventSearch};
use jiff::tz::TimeZone;

const MAX_EVENTS: u32 = 10_000;
const SEVERITIES: [&str; 7] =
    ["Maintenance", "Informational", "Normal", "Warning", "Critical", "Minor", "Major"];

fn describe(event_type: &str) -> &str {
    match event_type {
        "going_unknown" => "Going to unknown",
        "going_up_critical" => "Going up to critical state",
        "going_up_warning" => "Going up to warning state",
        "going_down_warning" => "Going down to warning state",
        "going_down_normal" => "Going up to normal state",
        "alert_fired" => "Alert fired",
        "alert_recovered" => "Alert recovered",
        "alert_ceased" => "Alert ceased",
        "new_agent" => "New agent created",
        other => other,
    }
}

async fn parse_search(cx: &Context, zone: &TimeZone) -> Result<EventSearch, ApiError> {
    let other = &cx.parameters;
    for (index, filter) in [(4, "an alert filter"), (14, "tags")] {
        if !matches!(other.part(index), "" | "-1") {
            return Err(cx.unsupported(filter));
        }
    }
    Ok(EventSearch {
        group: cx.given_group(13).await?.map(|group| group.id),
        severity: other.number::<i64>(1)?.filter(|severity| *severity >= 0),
        agent_alias: other.part(2).to_owned(),
        module_name: other.part(3).to_owned(),
        user: other.given(5).unwrap_or_default().to_owned(),
        from: other.given(6).map(|time| parse_local(time, zone)).transpose()?,
        to: other.given(7).map(|time| parse_local(time, zone)).transpose()?,
        statuses: match other.number::<i8>(8)? {
            None | Some(-1) => String::new(),
            Some(3) => "0,2".to_owned(),
            Some(status) => status.to_string(),
        },
        text: other.part(9).to_owned(),
        event_type: other.part(15).to_owned(),
    })
}

fn permissions(cx: &Context, group: GroupId) -> [(&'static str, Cell); 2] {
    let access = cx.caller.access();
    [
        ("user_can_manage", raw(u8::from(access.is_administrator()))),
        ("user_can_write", raw(u8::from(access.has_in(Acknowledge, group.0)))),
    ]
}

fn to_row(cx: &Context, event: &EventRecord, [groups, agents, modules]: &[IdMap; 3], zone: &TimeZone) -> Row {
    let detail = |name: &'static str, default: &str| {
        (name, text(event.detail.get(name).map_or(default, String::as_str)))
    };
    let [can_manage, can_write] = permissions(cx, event.group);
    let is_imported = event.source_id != 0;
    vec![
        ("id_evento", raw(if is_imported { event.source_id } else { native_event(event.id) })),
        ("id_agente", raw(agents.get(event.agent.0))),
        detail("id_usuario", ""),
        ("id_grupo", raw(groups.get(event.group.0))),
        ("estado", raw(event.status)),
        ("timestamp", raw(format_local(event.utimestamp, zone))),
        detail("evento", &event.text),
        ("utimestamp", raw(event.utimestamp)),
        detail("event_type", &event.event_type),
        ("id_agentmodule", raw(modules.get(event.module.0))),
        detail("id_alert_am", "0"),
        ("criticity", raw(event.severity)),
        detail("tags", ""),
        detail("source", if is_imported { "" } else { event.source.as_str() }),
        ("id_extra", text(&event.extra_id)),
        detail("critical_instructions", ""),
        detail("warning_instructions", ""),
        detail("unknown_instructions", ""),
        detail("owner_user", ""),
        ("ack_utimestamp", raw(event.ack_utimestamp)),
        detail("custom_data", ""),
        ("data", raw(&event.data)),
        ("module_status", raw(event.module_status)),
        detail("event_custom_id", ""),
        can_manage,
        can_write,
        ("agent_name", text(&event.agent_name)),
        ("description_event", raw(describe(event.detail.get("event_type").unwrap_or(&event.event_type)))),
        ("img_description", raw("")),
        ("criticity_name", raw(SEVERITIES.get(usize::from(event.severity)).copied().unwrap_or_default())),
        ("img_criticy", raw("")),
    ]
}

async fn read_rows(cx: &Context, search: &EventSearch, zone: &TimeZone) -> Result<Vec<Row>, ApiError> {
    let limit = cx
        .parameters
        .number::<u32>(10)?
        .filter(|limit| (1..=MAX_EVENTS).contains(limit))
        .unwrap_or(MAX_EVENTS + 1);
    let events = cx.store.event_records(search, limit, cx.parameters.number(11)?.unwrap_or(0)).await?;
    if events.len() > MAX_EVENTS as usize {
        return Err(ApiError::bad_request(format!(
            "More than {MAX_EVENTS} events match. Set a filter, or a limit and an offset."
        )));
    }
    let ids = [
        cx.id_map(Kind::GROUP, events.iter().map(|event| event.group.0).collect()).await?,
        cx.id_map(Kind::AGENT, events.iter().map(|event| event.agent.0).collect()).await?,
        cx.id_map(Kind::MODULE, events.iter().map(|event| event.module.0).collect()).await?,
    ];
    Ok(events.iter().map(|event| to_row(cx, event, &ids, zone)).collect())
}

pub(super) async fn list(cx: &Context) -> CallResult {
    let zone = cx.store.time_zone().await?;
    let search = parse_search(cx, &zone).await?;
    let rows: Vec<Row> = match cx.parameters.part(12) {
        "total" => {
            let counts = cx.store.event_severities(&search).await?;
            vec![vec![("count", raw(counts.iter().map(|(_, count)| count).sum::<i64>()))]]
        }
        "more_criticity" => {
            let highest = cx.store.event_severities(&search).await?.pop();
            let [can_manage, can_write] = permissions(cx, GroupId(0));
            Vec::from_iter(
                highest.map(|(severity, _)| vec![("criticity", raw(severity)), can_manage, can_write]),
            )
        }
        _ => read_rows(cx, &search, &zone).await?,
    };
    Ok(Reply::Table(Table { json_type: "json", ..Table::new(rows, cx.parameters.separator(0, ";")?) }))
}
