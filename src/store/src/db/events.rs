//! Inserts events.

mod validation;

use crate::db::bulk::{Bulk, truncate};
use crate::db::statements::statements;
use elpis_monitor::{AgentId, Event, EventType, GroupId, ModuleId, Severity, Status};
use sqlx::mysql::MySqlConnection;

pub(crate) const EVENTS: Bulk = Bulk {
    head: "INSERT INTO tevent (id_agent, id_agent_module, id_group, status, utimestamp, ack_utimestamp, event_type, \
        severity, event, data, module_status) VALUES ",
    row: "(?,?,?,?,?,?,?,?,?,?,?)",
    tail: "",
    idempotent: false,
};

statements! {
    VALIDATE = "UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$[0]', t BIGINT PATH '$[1]')) v \
        STRAIGHT_JOIN tevent e FORCE INDEX (module_status) ON e.id_agent_module=v.id AND e.status=0 \
        SET e.status=1, e.ack_utimestamp=v.t";
    VALIDATE_NO_DATA = "UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$[0]', t BIGINT PATH '$[1]')) v \
        STRAIGHT_JOIN tevent e FORCE INDEX (agent) ON e.id_agent=v.id AND e.id_agent_module=0 AND e.status=0 \
        AND e.event_type='going_unknown' SET e.status=1, e.ack_utimestamp=v.t";
}

/// Returns a warning about the configuration. Only users with a role for all groups see one of group 0.
pub(crate) fn warning(group: GroupId, text: String, now: i64) -> Event {
    Event {
        agent: AgentId(0),
        module: ModuleId(0),
        group,
        event_type: EventType::System,
        severity: Severity::Warning,
        text,
        utimestamp: now,
        validated: false,
        validates_earlier: false,
        data: String::new(),
        status: Status::NotInit,
    }
}

/// Inserts events in order. An event that validates earlier events also validates those before it in the same
/// batch.
pub(crate) async fn insert(c: &mut MySqlConnection, events: &[Event]) -> Result<(), sqlx::Error> {
    let validation::Validations { by_event, modules, agents } = validation::validations(events);
    if !agents.is_empty() {
        let agents: Vec<(u32, i64)> = agents.into_iter().map(|(agent, time)| (agent.0, time)).collect();
        sqlx::query(VALIDATE_NO_DATA).bind(serde_json::json!(agents).to_string()).execute(&mut *c).await?;
    }
    if !modules.is_empty() {
        let modules: Vec<(u32, i64)> = modules.into_iter().map(|(module, time)| (module.0, time)).collect();
        sqlx::query(VALIDATE).bind(serde_json::json!(modules).to_string()).execute(&mut *c).await?;
    }
    let rows: Vec<(&Event, Option<i64>)> = events.iter().zip(by_event).collect();
    EVENTS
        .run(
            c,
            &rows,
            |(e, _)| e.text.len() + e.data.len() + 100,
            |q, (e, validated_at)| {
                q.add(e.agent.0);
                q.add(e.module.0);
                q.add(e.group.0);
                q.add(u8::from(validated_at.is_some()));
                q.add(e.utimestamp);
                q.add(validated_at.unwrap_or(0));
                q.add(e.event_type.name());
                q.add(e.severity as u8);
                q.add(truncate(&e.text, 2000));
                q.add(truncate(&e.data, 2000));
                q.add(e.status as u8);
            },
        )
        .await
}
