//! Applies a sample to a module's state (docs/reference/monitoring.md, "Module status", "Sample time",
//! "Stored samples").

use crate::counter::{Point, PolledCounter, Verdict};
use crate::event::{date_by_sample, status_change_event};
use crate::normalize::{
    Normalized, normalize_number, normalize_reading, normalize_step, polled_counter, read_number,
};
use crate::{
    Agent, Context, Event, Module, ModuleState, Reading, Status, Value, ValueKind, cron, flip_flop, threshold,
};

/// Seconds after which an unchanged value is stored again.
pub const UNCHANGED_STORE_INTERVAL_S: i64 = 86_400;

/// The result of processing one sample or one unknown-detection check.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Outcome {
    /// The new state.
    pub state: ModuleState,
    /// The accepted sample's time and value, even if it needs no row.
    pub sample: Option<(i64, Value)>,
    /// The sample row to store.
    pub row: Option<(i64, Value)>,
    /// Whether the row is certainly later than all earlier samples, so that its second has no stored sample.
    pub is_newest_row: bool,
    /// Whether `state.increment` has changed (`tagent_data_inc`).
    pub increment_changed: bool,
    /// The events to record, in order.
    pub events: Vec<Event>,
    /// Why the value was rejected.
    pub rejection: Option<String>,
    /// The old and new accepted status, if it changed.
    pub status_change: Option<(Status, Status)>,
    /// Whether `tmodule_state` must be written. Otherwise the contact row holds all changes.
    pub state_row_changed: bool,
    /// Whether only the value and the time of the last stored sample changed in the state row, and the value
    /// is a number.
    pub only_value_changed: bool,
    /// Whether this is a check result for a slot that is already recorded. Nothing may be written then.
    pub duplicate: bool,
    /// Whether the sample is older than the newest one. It then belongs in the
    /// [`RecentSeries`](crate::RecentSeries) and changes no state.
    pub late: bool,
}

impl ModuleState {
    /// The remark in `last_error` of a state that an import has copied. The module's first own value removes it.
    pub const IMPORTED: &'static str = crate::MissingData::Imported.label();

    /// Returns whether the state was copied from another system. It times out without an event.
    pub fn is_imported(&self) -> bool {
        self.missing_data() == Some(crate::MissingData::Imported)
    }

    /// Returns whether Elpis itself has processed a reading or a failure of the module.
    pub fn is_measured(&self) -> bool {
        self.increment.is_some() || (!self.is_imported() && self.timestamp.max(self.last_execution_try) > 0)
    }

    /// Returns the state of a newly created module.
    pub fn new(module: &Module) -> ModuleState {
        let status = if module.expects_no_value() { Status::Normal } else { Status::NotInit };
        ModuleState {
            status,
            known_status: status,
            last_status: status,
            last_known_status: status,
            ..ModuleState::default()
        }
    }

    /// Returns whether the state rows are equal except for the value and the time of the last stored sample.
    /// Times stored in the contact row are ignored.
    fn is_same_except_value(&self, other: &ModuleState) -> bool {
        let ModuleState {
            data: _,
            status,
            known_status,
            last_status,
            last_known_status,
            status_changes,
            utimestamp: _,
            timestamp: _,
            last_execution_try: _,
            last_try: _,
            current_interval,
            ff_start_utimestamp,
            ff_normal,
            ff_warning,
            ff_critical,
            last_status_change,
            last_unknown_update,
            warning_count,
            last_error,
            last_slot: _,
            increment: _,
            counter: _,
        } = other;
        [self.status, self.known_status, self.last_status, self.last_known_status]
            == [*status, *known_status, *last_status, *last_known_status]
            && [self.status_changes, self.current_interval, self.warning_count]
                == [*status_changes, *current_interval, *warning_count]
            && [self.ff_normal, self.ff_warning, self.ff_critical] == [*ff_normal, *ff_warning, *ff_critical]
            && [self.ff_start_utimestamp, self.last_status_change, self.last_unknown_update]
                == [*ff_start_utimestamp, *last_status_change, *last_unknown_update]
            // Avoids `==`: with AVX-512, `memcmp` is slow on the dangling pointers of empty strings.
            && self.last_error.bytes().eq(last_error.bytes())
    }

    fn is_same_row(&self, other: &ModuleState) -> bool {
        self.last_try == other.last_try && self.data == other.data && self.is_same_except_value(other)
    }
}

/// Returns a module's interval in seconds, falling back to the agent's interval and then to the default.
pub fn effective_interval(agent: &Agent, module: &Module) -> u32 {
    match (module.interval_s, agent.interval_s) {
        (0, 0) => 300,
        (0, agent) => agent,
        (module_interval, _) => module_interval,
    }
}

fn next_interval(agent: &Agent, module: &Module, ctx: &Context<'_>) -> u32 {
    let interval = effective_interval(agent, module);
    if module.cron.is_empty() {
        return interval;
    }
    cron::next_delay(&module.cron, ctx.now + ctx.local_offset_s, i64::from(interval))
        .try_into()
        .unwrap_or(interval)
}

/// Processes one sample.
pub fn process(
    agent: &Agent,
    module: &Module,
    state: &ModuleState,
    reading: &Reading,
    ctx: &Context<'_>,
) -> Outcome {
    let time = sample_time(agent, module, reading, ctx);
    if let Some(outcome) = out_of_order(module, state, reading, time, ctx) {
        return outcome;
    }
    let normalized = normalize_reading(module, state, reading, time);
    apply(agent, module, state, (reading, time, is_stale(state, time, ctx)), normalized, ctx)
}

/// Like [`process`] for a reading with this number, which is not formatted only to be parsed again.
pub(crate) fn process_number(
    (agent, module, state): (&Agent, &Module, &ModuleState),
    (time, number): (i64, f64),
    given_status: Option<Status>,
    ctx: &Context<'_>,
) -> Outcome {
    if !number.is_finite() || module.module_type.kind() != ValueKind::Numeric {
        return process(agent, module, state, &Reading { time, raw: number.to_string(), given_status }, ctx);
    }
    let reading = &Reading { time, raw: String::new(), given_status };
    let time = sample_time(agent, module, reading, ctx);
    out_of_order(module, state, reading, time, ctx).unwrap_or_else(|| {
        let normalized = normalize_number(module, number, None);
        apply(agent, module, state, (reading, time, is_stale(state, time, ctx)), normalized, ctx)
    })
}

/// Processes a sample that Elpis has polled. Unlike in [`process`], a counter survives wraps, restarts and bad readings.
///
/// The first outcome is that of a held reading which this one confirms. It must be applied before the second.
pub fn process_polled(
    agent: &Agent,
    module: &Module,
    state: &ModuleState,
    reading: &Reading,
    ctx: &Context<'_>,
) -> (Option<Outcome>, Outcome) {
    let time = sample_time(agent, module, reading, ctx);
    if let Some(outcome) = out_of_order(module, state, reading, time, ctx) {
        return (None, outcome);
    }
    let point = || Some(Point::new(&reading.raw, read_number(module, &reading.raw).ok()?, time));
    let counter = polled_counter(module, state).filter(|counter| time > counter.last_time());
    let Some((mut counter, point)) = counter.and_then(|counter| Some((counter, point()?))) else {
        let mut outcome = process(agent, module, state, reading, ctx);
        if outcome.increment_changed {
            outcome.state.counter = point().map(|first| Box::new(PolledCounter::new(first, None)));
        }
        return (None, outcome);
    };
    let stale = is_stale(state, time, ctx);
    let confirmed = counter.confirm(point).map(|step| {
        let base = counter.base();
        let held = Reading { time: base.1, raw: String::new(), given_status: reading.given_status };
        apply(agent, module, state, (&held, held.time, stale), normalize_step(module, step, base), ctx)
    });
    let verdict = counter.read(point);
    let base = Some(counter.base());
    let normalized = match verdict {
        Verdict::Accepted(step) => normalize_step(module, step, counter.base()),
        Verdict::Held => Normalized::Discarded { reason: String::new(), base, alive: true },
        Verdict::Erratic => {
            let reason = "the last readings do not follow from each other; check that the value is a counter";
            Normalized::Discarded { reason: reason.to_owned(), base, alive: false }
        }
    };
    let before = confirmed.as_ref().map_or(state, |outcome| &outcome.state);
    let mut outcome = apply(agent, module, before, (reading, time, stale), normalized, ctx);
    if verdict == Verdict::Held {
        // Neither the status history nor unknown detection must see a gap.
        (outcome.state.timestamp, outcome.state.current_interval) = (time, next_interval(agent, module, ctx));
    }
    outcome.state.counter = Some(counter);
    (confirmed, outcome)
}

fn sample_time(agent: &Agent, module: &Module, reading: &Reading, ctx: &Context<'_>) -> i64 {
    let is_ahead = reading.time > ctx.now + i64::from(effective_interval(agent, module));
    if is_ahead { ctx.now } else { reading.time }
}

/// Returns whether a sample is only stored, without being evaluated.
fn is_stale(state: &ModuleState, time: i64, ctx: &Context<'_>) -> bool {
    ctx.settings.lifo && time <= state.utimestamp
}

/// Returns the outcome of a duplicate or late sample.
fn out_of_order(
    module: &Module,
    state: &ModuleState,
    reading: &Reading,
    time: i64,
    ctx: &Context<'_>,
) -> Option<Outcome> {
    if module.is_polled() && reading.time <= state.last_slot {
        return Some(Outcome { state: state.clone(), duplicate: true, ..Outcome::default() });
    }
    let newest = state.increment.map_or(state.timestamp, |(_, at)| at.max(state.timestamp));
    (time < newest && !is_stale(state, time, ctx)).then(|| Outcome {
        state: state.clone(),
        late: true,
        ..Outcome::default()
    })
}

/// Applies the value of a reading that counts as taken at `time`.
fn apply(
    agent: &Agent,
    module: &Module,
    state: &ModuleState,
    (reading, time, stale): (&Reading, i64, bool),
    normalized: Normalized,
    ctx: &Context<'_>,
) -> Outcome {
    let (is_check, interval) = (module.is_check(), effective_interval(agent, module));
    let mut next = state.clone();
    if is_check {
        next.last_slot = reading.time;
    }
    let (text, number, base) = match normalized {
        Normalized::Value { text, number, base } => (text, number, base),
        Normalized::Discarded { reason, base, .. }
            if is_check && (state.status == Status::NotInit || state.is_imported()) && !reason.is_empty() =>
        {
            // A check whose results are all rejected must not look as if it were still waiting for its first
            // value.
            let mut outcome = process_error(agent, module, state, reading.time, &reason, ctx);
            outcome.state.increment = base.or(state.increment);
            return Outcome { increment_changed: base.is_some(), ..outcome };
        }
        Normalized::Discarded { reason, base, alive } => {
            let outcome = discarded_outcome(next, reason, base, alive, interval, time, ctx.now);
            return crate::discarded::flag_if_lasting(outcome, (agent, module, state), ctx);
        }
    };
    let sample = Some((time, number.map_or_else(|| Value::Text(text.clone()), Value::Number)));
    let increment_changed = base.is_some();
    next.increment = base.or(next.increment);

    if stale {
        let row = if module.history_data { sample.clone() } else { None };
        return Outcome { state: next, sample, row, increment_changed, ..Outcome::default() };
    }
    let due = text != state.data || state.last_try < time - UNCHANGED_STORE_INTERVAL_S;
    let save = module.history_data && (due || module.module_type.is_async());
    (next.utimestamp, next.timestamp, next.last_execution_try) = (ctx.now, time, time);
    if save {
        next.last_try = time;
    }
    let row = if save { sample.clone() } else { None };
    let raw = match threshold::evaluate(module, &text, number, reading.given_status, &state.data) {
        Ok(raw) => raw,
        Err(why) => {
            let mut outcome = evaluation_failed(agent, module, state, next, (text, why), row, ctx);
            date_by_sample(&mut outcome.events, time, state, ctx);
            return Outcome { sample, ..outcome };
        }
    };
    let raw = flip_flop::escalate(module, &mut next, raw);
    next.current_interval = next_interval(agent, module, ctx);
    let mut events = Vec::new();
    if flip_flop::accept(module, &mut next, raw, time, ctx.now) {
        next.known_status = raw;
        events.extend(status_change_event(agent, module, state.status, raw, true, &text, ctx));
        next.status = raw;
    } else if next.status == Status::NotInit {
        (next.status, next.known_status) = (Status::Normal, Status::Normal);
    } else if next.status == Status::Unknown {
        let restored = if next.known_status == Status::Unknown { raw } else { next.known_status };
        events.extend(status_change_event(agent, module, Status::Unknown, restored, false, &text, ctx));
        next.status = restored;
        next.known_status = restored;
        flip_flop::reset_counters(&mut next);
    }
    (next.last_status, next.last_known_status) = (raw, raw);
    next.data = text;
    next.last_error.clear();
    date_by_sample(&mut events, time, state, ctx);
    Outcome { sample, ..build_outcome(state, next, row, increment_changed, events, ctx.now) }
}

/// Handles a value that could not be evaluated: the module is unknown until its pattern is fixed.
fn evaluation_failed(
    agent: &Agent,
    module: &Module,
    state: &ModuleState,
    mut next: ModuleState,
    (text, why): (String, String),
    row: Option<(i64, Value)>,
    ctx: &Context<'_>,
) -> Outcome {
    let unknown = Status::Unknown;
    next.current_interval = next_interval(agent, module, ctx);
    (next.status, next.known_status, next.last_status, next.last_known_status) =
        (unknown, unknown, unknown, unknown);
    let changed = state.status != unknown;
    let event = changed
        .then(|| status_change_event(agent, module, state.status, unknown, true, &text, ctx))
        .flatten();
    (next.data, next.last_error) = (text, why);
    build_outcome(state, next, row, false, event.into_iter().collect(), ctx.now)
}

/// Re-evaluates the newest sample of a counter after an earlier, late reading has changed its value.
pub fn reevaluate_counter(
    agent: &Agent,
    module: &Module,
    state: &ModuleState,
    number: f64,
    ctx: &Context<'_>,
) -> Outcome {
    let mut next = state.clone();
    let text = crate::format_five_decimals(number);
    let mut events = Vec::new();
    let evaluated = threshold::evaluate(module, &text, Some(number), None, &state.data);
    // The sample was already counted when it arrived, so only a different status changes anything.
    if let Some(raw) = evaluated.ok().filter(|raw| *raw != state.last_known_status) {
        next.status_changes = next.status_changes.saturating_sub(1);
        let raw = flip_flop::escalate(module, &mut next, raw);
        if flip_flop::accept(module, &mut next, raw, state.timestamp, ctx.now) {
            events.extend(status_change_event(agent, module, state.status, raw, true, &text, ctx));
            (next.status, next.known_status) = (raw, raw);
        }
        (next.last_status, next.last_known_status) = (raw, raw);
    }
    next.data = text;
    if next.utimestamp == 0 {
        // The first reading had no value until now.
        (next.utimestamp, next.timestamp) = (ctx.now, state.increment.map_or(ctx.now, |(_, at)| at));
    }
    build_outcome(state, next, None, false, events, ctx.now)
}

pub(crate) fn build_outcome(
    before: &ModuleState,
    mut next: ModuleState,
    row: Option<(i64, Value)>,
    increment_changed: bool,
    events: Vec<Event>,
    now: i64,
) -> Outcome {
    let status_change = (before.status != next.status).then_some((before.status, next.status));
    if status_change.is_some() {
        next.last_status_change = now;
    }
    let state_row_changed = row.is_some() || !next.is_same_row(before);
    // The state row already exists and refers to an older sample.
    let is_newer = before.last_try > 0 && next.last_try > before.last_try;
    let only_value_changed =
        is_newer && matches!(row, Some((_, Value::Number(_)))) && next.is_same_except_value(before);
    Outcome {
        state: next,
        sample: None,
        is_newest_row: row.as_ref().is_some_and(|(time, _)| *time > before.timestamp.max(before.last_try)),
        row,
        increment_changed,
        events,
        status_change,
        state_row_changed,
        only_value_changed,
        rejection: None,
        duplicate: false,
        late: false,
    }
}

fn discarded_outcome(
    mut next: ModuleState,
    reason: String,
    base: Option<(f64, i64)>,
    alive: bool,
    interval: u32,
    time: i64,
    now: i64,
) -> Outcome {
    let increment_changed = base.is_some();
    next.increment = base.or(next.increment);
    // A counter's first sample is not an error, so the attempt gets the sample's time.
    next.last_execution_try = if reason.is_empty() { time } else { now };
    next.current_interval = interval;
    if alive {
        next.utimestamp = now;
    }
    use crate::MissingData::{Discarded, Imported, NoFirstValue};
    match next.missing_data() {
        // These remarks last until there is a value.
        Some(Imported | Discarded | NoFirstValue) if reason.is_empty() => {}
        Some(NoFirstValue) => next.last_error = NoFirstValue.remark(&reason),
        _ => next.last_error.clone_from(&reason),
    }
    let rejection = (!reason.is_empty()).then_some(reason);
    Outcome { state: next, increment_changed, rejection, state_row_changed: true, ..Outcome::default() }
}

/// Processes a check that produced no value (no response, invalid target). A plugin or WMI check turns unknown. Of other
/// checks only the attempt is recorded, because a single lost packet is common.
pub fn process_error(
    agent: &Agent,
    module: &Module,
    state: &ModuleState,
    slot: i64,
    reason: &str,
    ctx: &Context<'_>,
) -> Outcome {
    if slot <= state.last_slot {
        return Outcome { state: state.clone(), duplicate: true, ..Outcome::default() };
    }
    let mut next = state.clone();
    next.last_slot = slot;
    next.last_execution_try = slot;
    next.current_interval = next_interval(agent, module, ctx);
    next.last_error = reason.to_owned();
    let is_conclusive = module.check_type().is_some_and(|check_type| check_type.uses_plugin_server())
        && !(agent.ignore_unknown || module.ignore_unknown);
    // A check that has never succeeded and reports an error becomes unknown, rather than appearing to
    // wait for its first value.
    if state.status == Status::NotInit
        || state.is_imported()
        || (is_conclusive && state.status != Status::Unknown)
    {
        let unknown = Status::Unknown;
        (next.status, next.last_status, next.last_unknown_update) = (unknown, unknown, ctx.now);
        let event = status_change_event(agent, module, state.status, unknown, true, reason, ctx);
        let outcome = build_outcome(state, next, None, false, event.into_iter().collect(), ctx.now);
        return Outcome { rejection: Some(reason.to_owned()), ..outcome };
    }
    let state_row_changed = !next.is_same_row(state);
    Outcome { state: next, rejection: Some(reason.to_owned()), state_row_changed, ..Outcome::default() }
}

/// Makes a module unknown if it has sent no data for too long. Returns `None` if nothing changes
/// (docs/reference/monitoring.md, "Unknown").
///
/// Asynchronous modules return to normal instead, and keep-alive modules get the value 0.
pub fn detect_unknown(
    agent: &Agent,
    module: &Module,
    state: &ModuleState,
    ctx: &Context<'_>,
) -> Option<Outcome> {
    let exempt = agent.disabled || module.disabled || agent.ignore_unknown || module.ignore_unknown;
    if exempt || state.utimestamp == 0 {
        return None;
    }
    let keep_alive = module.module_type == crate::ModuleType::KEEP_ALIVE;
    let interval = match (keep_alive, state.current_interval) {
        (true, _) => agent.interval_s.max(1),
        (false, 0) => effective_interval(agent, module),
        (false, current) => current,
    };
    let timeout_s = i64::from(ctx.settings.unknown_interval) * i64::from(interval);
    if state.utimestamp + timeout_s >= ctx.now {
        return None;
    }
    let ctx = &Context { mute: ctx.mute || state.is_imported(), ..*ctx };
    if keep_alive && !state.is_imported() {
        let is_overdue = state.last_execution_try + i64::from(state.current_interval) < ctx.now;
        let reading = Reading { time: ctx.now, raw: "0".to_owned(), given_status: None };
        // If 0 is already recorded, nothing changes until the agent reports again.
        let is_already_down = state.data == "0.00000";
        return (is_overdue && !is_already_down).then(|| process(agent, module, state, &reading, ctx));
    }
    let mut next = state.clone();
    if module.module_type.is_async() {
        // Unknown here means that the pattern could not be evaluated, which missing data does not resolve.
        // Nor does it resolve discarded values.
        let is_discarding = state.missing_data() == Some(crate::MissingData::Discarded);
        if matches!(state.status, Status::Normal | Status::Unknown)
            || is_discarding
            || !ctx.settings.async_recovery
        {
            return None;
        }
        let normal = Status::Normal;
        (next.status, next.known_status, next.last_status, next.last_known_status) =
            (normal, normal, normal, normal);
        let event = status_change_event(agent, module, state.status, Status::Normal, true, "N/A", ctx);
        let event = event.map(|event| Event { severity: crate::Severity::Minor, validated: false, ..event });
        return Some(build_outcome(state, next, None, false, event.into_iter().collect(), ctx.now));
    }
    (state.status != Status::Unknown).then(|| turn_unknown(agent, module, state, ctx))
}

/// Makes a module unknown for lack of a value. Its next sample restores the known status.
pub(crate) fn turn_unknown(
    agent: &Agent,
    module: &Module,
    state: &ModuleState,
    ctx: &Context<'_>,
) -> Outcome {
    let unknown = Status::Unknown;
    let next =
        ModuleState { status: unknown, last_status: unknown, last_unknown_update: ctx.now, ..state.clone() };
    let event = status_change_event(agent, module, state.status, unknown, true, &state.data, ctx);
    let events = event.into_iter().filter(|_| state.status != unknown).collect();
    build_outcome(state, next, None, false, events, ctx.now)
}

impl Module {
    /// Creates a module with the schema's default settings.
    pub fn with_defaults(agent: crate::AgentId, name: &str, module_type: crate::ModuleType) -> Module {
        Module {
            id: crate::ModuleId(0),
            agent,
            position: 0,
            name: name.to_owned(),
            module_type,
            description: String::new(),
            extended_info: String::new(),
            interval_s: 0,
            cron: String::new(),
            min: 0,
            max: 0,
            post_process: 0.0,
            warning: crate::Threshold::default(),
            critical: crate::Threshold::default(),
            warning_time: 0,
            flip_flop: crate::FlipFlop::default(),
            history_data: true,
            disabled: false,
            quiet: false,
            ignore_unknown: false,
            disabled_events: Vec::new(),
            unit: String::new(),
            custom_id: String::new(),
            module_group: 0,
            critical_instructions: String::new(),
            warning_instructions: String::new(),
            unknown_instructions: String::new(),
            check: None,
            is_derived: false,
        }
    }

    /// Returns whether the module's values come from its agent's reports.
    pub fn is_reported(&self) -> bool {
        !self.is_check() && !self.is_derived
    }

    /// Returns whether this module is a check, whatever its type.
    pub fn is_check(&self) -> bool {
        self.check.is_some()
    }

    /// Returns whether this is a check that waits for a job's calls.
    pub fn is_push(&self) -> bool {
        self.module_type == crate::ModuleType::PUSH && self.is_check()
    }

    /// Returns whether this is a check that a network server runs.
    pub fn is_polled(&self) -> bool {
        self.is_check() && !self.is_push()
    }

    /// Returns whether the module is normal while it gets no values.
    pub fn expects_no_value(&self) -> bool {
        self.module_type.is_async() && !self.is_push()
    }

    /// Returns whether this module's values are stored in `tagent_data_string`.
    pub fn is_text(&self) -> bool {
        self.module_type.kind() == ValueKind::Text
    }
}
