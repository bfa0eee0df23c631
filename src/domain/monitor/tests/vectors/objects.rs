//! Builds settings, agents, modules and rules from a vector's inputs.

use super::input::Input;
use elpis_monitor::alert::*;
use elpis_monitor::*;
use serde_json::Value as Json;

const WEEKDAYS: [&str; 7] = ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];

pub(super) fn settings(config: &Input<'_>) -> GlobalSettings {
    let default = GlobalSettings::default();
    let text = |key: &str, default: String| config.optional_text(key).unwrap_or(default);
    GlobalSettings {
        unknown_interval: config.int("unknown_interval", default.unknown_interval),
        unknown_events: config.flag_or("unknown_events", true),
        async_recovery: config.flag_or("async_recovery", true),
        event_auto_validation: config.flag_or("event_auto_validation", true),
        lifo: config.flag("dataserver_lifo"),
        graph_precision: config.int("graph_precision", default.graph_precision),
        text_normal: text("text_going_down_normal", default.text_normal),
        text_critical: text("text_going_up_critical", default.text_critical),
        text_up_warning: text("text_going_up_warning", default.text_up_warning),
        text_down_warning: text("text_going_down_warning", default.text_down_warning),
        text_unknown: text("text_going_unknown", default.text_unknown),
        ..GlobalSettings::default()
    }
}

pub(super) fn agent(input: &Input<'_>, id: AgentId) -> Result<Agent, String> {
    let name = input.optional_text("name").unwrap_or_else(|| "a1".to_owned());
    let last_contact = match input.optional_text("last_contact") {
        Some(time) => {
            format!("{time}Z").parse::<jiff::Timestamp>().map_err(|error| error.to_string())?.as_second()
        }
        None => 0,
    };
    let modes = [AgentMode::Normal, AgentMode::Learning, AgentMode::AutoDisable];
    Ok(Agent {
        id,
        alias: input.optional_text("alias").unwrap_or_else(|| name.clone()),
        name,
        address: input.text("address"),
        group: GroupId(input.int("id_group", 10)),
        interval_s: input.int("interval", 300),
        mode: *modes.get(input.int("mode", 1usize)).ok_or("unknown agent mode")?,
        disabled: input.flag("disabled"),
        quiet: input.flag("quiet"),
        ignore_unknown: input.flag("ignore_unknown"),
        cascade_protection: input.flag("cascade_protection"),
        last_contact,
        ..Agent::default()
    })
}

pub(super) fn module(input: &Input<'_>) -> Result<Module, String> {
    let threshold = |level: &str| Threshold {
        min: input.number(&format!("min_{level}")),
        max: input.number(&format!("max_{level}")),
        text: input.text(&format!("str_{level}")).into(),
        inverse: input.flag(&format!("{level}_inverse")),
        percentage: input.flag(&format!("percentage_{level}")),
    };
    let type_name = input.text("type");
    let module_type = ModuleType::from_name(&type_name).ok_or(format!("unknown module type {type_name}"))?;
    let disabled_events = match input.json("disabled_types_event") {
        Json::String(text) => serde_json::from_str(text).map_err(|error| error.to_string())?,
        other => other.clone(),
    };
    let disabled_events = disabled_events.as_object().into_iter().flatten();
    Ok(Module {
        id: ModuleId(1),
        min: input.int("min", 0),
        max: input.int("max", 0),
        post_process: input.number("post_process"),
        interval_s: input.int("module_interval", 300),
        cron: input.text("cron_interval"),
        critical: threshold("critical"),
        warning: threshold("warning"),
        flip_flop: FlipFlop {
            limit: input.int("min_ff_event", 0),
            each: input.flag("each_ff"),
            normal: input.int("min_ff_event_normal", 0),
            warning: input.int("min_ff_event_warning", 0),
            critical: input.int("min_ff_event_critical", 0),
            keep_counters: input.flag("ff_type"),
            timeout_s: input.int("ff_timeout", 0),
            interval_s: input.int("module_ff_interval", 0),
        },
        warning_time: input.int("warning_time", 0),
        disabled: input.flag("disabled"),
        quiet: input.flag("quiet"),
        ignore_unknown: input.flag("ignore_unknown"),
        history_data: input.flag_or("history_data", true),
        disabled_events: disabled_events
            .filter(|(_, is)| **is != 0 && **is != "0")
            .map(|(name, _)| name.clone())
            .collect(),
        unit: input.text("unit"),
        description: input.text("description"),
        ..Module::with_defaults(AgentId(1), &input.text("name"), module_type)
    })
}

pub(super) fn status(input: &Input<'_>, key: &str, default: Status) -> Result<Status, String> {
    Status::from_number(input.int(key, default as u8)).ok_or(format!("{key} is not a valid status"))
}

pub(super) fn module_state(module: &Module, input: &Input<'_>) -> Result<ModuleState, String> {
    let new = ModuleState::new(module);
    Ok(ModuleState {
        status: status(input, "status", new.status)?,
        known_status: status(input, "known_status", new.known_status)?,
        last_status: status(input, "last_status", new.last_status)?,
        last_known_status: status(input, "last_known_status", new.last_known_status)?,
        utimestamp: input.int("utimestamp", 0),
        last_try: input.int("last_try", 0),
        status_changes: input.int("status_changes", 0),
        current_interval: input.int("current_interval", 0),
        data: input.text("data"),
        ..new
    })
}

/// Reads `field1` to `field3` of a template or an action, and their recovery counterparts.
pub(super) fn fields(input: &Input<'_>) -> AlertFields {
    let texts = |suffix: &str| (1..=3).map(|number| input.text(&format!("field{number}{suffix}"))).collect();
    AlertFields { fired: texts(""), recovered: texts("_recovery") }
}

fn condition(input: &Input<'_>) -> Result<Condition, String> {
    let (value, matches) = (|| input.text("value"), || input.flag("matches_value"));
    Ok(match input.text("type").as_str() {
        "max" => Condition::Max { limit: input.number("max_value") },
        "min" => Condition::Min { limit: input.number("min_value") },
        "max_min" => Condition::MaxMin {
            min: input.number("min_value"),
            max: input.number("max_value"),
            inside: matches(),
        },
        "equal" => Condition::Equal { value: value() },
        "not_equal" => Condition::NotEqual { value: value() },
        "regex" => Condition::Regex { pattern: Pattern::case_insensitive(value()), matches: matches() },
        "onchange" => Condition::Onchange { changes: matches() },
        keyword => Condition::parse(keyword).map_err(|_| format!("unknown condition {keyword}"))?,
    })
}

/// Parses a time such as `22:30:00` into seconds since midnight.
fn parse_second_of_day(time: &str) -> Result<u32, String> {
    let parts = time.split(':').filter(|part| !part.is_empty()).zip([3600, 60, 1]);
    parts
        .map(|(part, seconds)| {
            Ok(part.parse::<u32>().map_err(|_| format!("{time} is not a valid time"))? * seconds)
        })
        .sum()
}

fn window(input: &Input<'_>) -> Result<Window, String> {
    let mut window = Window {
        days: WEEKDAYS.map(|day| input.flag_or(day, true)),
        from: parse_second_of_day(&input.text("time_from"))?,
        to: parse_second_of_day(&input.text("time_to"))?,
        schedule: None,
    };
    if let Some(text) = input.optional_text("schedule") {
        let schedule: Json = serde_json::from_str(&text).map_err(|error| error.to_string())?;
        let schedule = Input::new(&schedule);
        let mut days: [Vec<TimeRange>; 7] = Default::default();
        for (slots, day) in days.iter_mut().zip(WEEKDAYS) {
            for slot in schedule.list(day) {
                slots.push(TimeRange {
                    from: parse_second_of_day(&slot.text("start"))?,
                    to: parse_second_of_day(&slot.text("end"))?,
                });
            }
        }
        if let Some(path) = schedule.unread().first() {
            return Err(format!("the schedule's {path} is not applied"));
        }
        // In Pandora FMS, a schedule also replaces the weekdays.
        (window.schedule, window.days) = (Some(days), [true; 7]);
    }
    Ok(window)
}

/// Converts a template to a rule without scope or channels. `channel` returns the id of an action.
pub(super) fn rule(input: &Input<'_>, channel: impl Fn(&str) -> Result<u32, String>) -> Result<Rule, String> {
    let priority = input.int("priority", 4u8);
    let priority = PRIORITIES.iter().map(|(_, one)| *one).find(|one| *one as u8 == priority);
    let recovers = input.flag("recovery_notify");
    let template = Template {
        name: input.text("name"),
        condition: condition(input)?,
        window: window(input)?,
        limits: FiringLimits {
            period_s: input.int("time_threshold", 86_400),
            min_alerts: input.int("min_alerts", 0),
            max_alerts: input.int("max_alerts", 1),
            resets_on_mismatch: input.flag("min_alerts_reset_counter"),
            recovers,
        },
        priority: priority.ok_or("unknown priority")?,
        default_action: input.optional_text("default_action").map(|name| channel(&name)).transpose()?,
        fields: fields(input),
        disable_event: input.flag("disable_event"),
    };
    Ok(Rule {
        template,
        notifies_recovery: recovers,
        description: input.text("description"),
        ..Rule::default()
    })
}

/// Returns the holidays that apply to a template: those of its calendar, for all groups or for the template's
/// group.
pub(super) fn calendar(template: &Input<'_>, days: &[Input<'_>]) -> Result<Vec<SpecialDay>, String> {
    let (calendar, group) = (template.int("special_day", 0u32), template.int("id_group", 0u32));
    let mut entries = Vec::new();
    for day in days {
        // Mark the description as read; it is only a comment.
        day.text("description");
        let date: jiff::civil::Date = day.text("date").parse().map_err(|error| format!("{error}"))?;
        let entry = SpecialDay {
            group: 0,
            date: (date.year(), date.month(), date.day()),
            code: day.int("day_code", 0),
        };
        let is_of_group = [0, group].contains(&day.int("id_group", 0));
        entries.extend((day.int("id_calendar", 1) == calendar && is_of_group).then_some(entry));
    }
    Ok(entries)
}
