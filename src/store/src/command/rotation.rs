//! Helpers for saving a channel's schedule: an edited on-call rotation keeps its current shift, and the
//! response describes the result.

use crate::{Turn, Way};
use elpis_monitor::Wanted;
use elpis_monitor::alert::{Rota, Window};
use elpis_monitor::time::{format_time, offset_at, zone_name};
use jiff::tz::TimeZone;

/// Returns the requested settings, with a rotation in `to` rewritten so that the current shift of the
/// `stored` channel continues.
pub(super) fn keep_shift(
    wanted: &Wanted,
    stored: Option<&Way>,
    now: i64,
    zone: &TimeZone,
) -> Result<Wanted, String> {
    let (mut wanted, previous) = (wanted.clone(), stored.map_or("", |channel| &channel.to));
    if let Some(to) = wanted.get_mut("to")
        && let Some(edited) = Rota::edited(to, previous, now + offset_at(zone, now))
    {
        *to = edited.map_err(|why| format!("to: {why}"))?;
    }
    Ok(wanted)
}

/// Describes who is on call and when the channel is active; empty = the channel has neither a rotation nor
/// active hours.
pub(super) fn summary(channel: &Way, channels: &[Way], now: i64, zone: &TimeZone) -> String {
    let local_s = now + offset_at(zone, now);
    let on_call = Rota::typed(&channel.to).and_then(Result::ok).map(|rota| {
        match Turn::at(channels, channel, local_s) {
            Some(turn) => format!(
                "{} is on call until {}, {}; order of shifts from now: {}",
                turn.way.name,
                format_time(turn.until, local_s, &TimeZone::UTC),
                zone_name(zone),
                rota.on_call(local_s).collect::<Vec<_>>().join(", ")
            ),
            None => "nobody is on call: all members are disabled".to_owned(),
        }
    });
    let mut window = Window::default();
    let has_hours = !channel.hours.is_empty() && window.set_hours(&channel.hours).is_ok();
    let hours = has_hours.then(|| format!("active {}", window.describe(zone)));
    on_call.into_iter().chain(hours).collect::<Vec<_>>().join("; ")
}
