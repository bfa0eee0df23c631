//! Produces the values of compound alert modules. Whether a compound alert has fired is read from the
//! database, because its input modules may belong to any shard.

use super::lane::Lane;
use elpis_monitor::{
    Agent, Context, Module, ModuleId, ModuleState, Outcome, Reading, Status, interval_of, process,
};
use elpis_store::ServerKind;

const GONE: &str = "one of its input modules was deleted; edit the compound alert";

impl Lane {
    /// Records a value for each compound alert module once per interval, and immediately when the value
    /// changes. A compound alert that cannot be evaluated produces no value, so its module becomes unknown.
    pub(super) fn take_compounds(&mut self, compounds: &[(ModuleId, Option<bool>)]) {
        let now_ms = self.base.link.cluster_now_ms();
        let now = now_ms.div_euclid(1000);
        let ctx = Context { now, local_offset_s: self.offset_s, mute: false, settings: &self.settings };
        for (module, has_fired) in compounds {
            if !self.open.has_room() {
                return;
            }
            let Some(id) = self.roster.agent_of(*module) else { continue };
            let Some(agent) = self.roster.get_mut(id) else { continue };
            let Some(at) = agent.position(*module) else { continue };
            let Some(held) = agent.modules.get(at) else { continue };
            let is_stopped = agent.stopped_but().is_some_and(|safe| safe != *module);
            if is_stopped || !self.shards.is_held(agent.shard) {
                continue;
            }
            let module = held.module();
            let Some(outcome) = judged(&agent.agent, &module, &held.state, *has_fired, &ctx) else {
                continue;
            };
            self.alerts.settle(agent, (at, &module), outcome, (&ctx, now_ms), &mut self.open.pack);
            self.open.pack.touch(id, ServerKind::Data, None);
        }
    }
}

/// Returns the outcome for a compound alert module, or `None` if there is nothing new to record.
fn judged(
    agent: &Agent,
    module: &Module,
    state: &ModuleState,
    has_fired: Option<bool>,
    ctx: &Context<'_>,
) -> Option<Outcome> {
    if agent.disabled || module.disabled {
        return None;
    }
    let Some(has_fired) = has_fired else {
        let is_news = state.last_error != GONE;
        let state = ModuleState { last_error: GONE.to_owned(), ..state.clone() };
        let refused = Some(GONE.to_owned());
        return is_news.then(|| Outcome { state, refused, state_row_changed: true, ..Outcome::default() });
    };
    let value = if has_fired { "0" } else { "1" };
    let is_due = ctx.now - state.utimestamp >= i64::from(interval_of(agent, module));
    let is_so =
        state.data.starts_with(value) && state.status != Status::Unknown && state.last_error.is_empty();
    let reading = Reading { time: ctx.now, raw: value.to_owned(), given_status: None };
    (state.timestamp < ctx.now && (is_due || !is_so)).then(|| process(agent, module, state, &reading, ctx))
}
