//! Determines who is on call in a rotation. Notifications, previews and the calendar all use [`period_at`], which
//! performs no I/O.

pub(crate) mod commands;
pub(crate) mod overrides;
pub(crate) mod rotation;

use super::alerts::NotificationChannel;
use elpis_monitor::alert::Rotation;
use elpis_monitor::time::offset_at;
use jiff::Timestamp;
use jiff::tz::{Offset, TimeZone};
use overrides::OnCallOverride;
use std::ops::Range;

/// The current shift of an on-call rotation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OnCallShift<'a> {
    /// The channel that is on call.
    pub channel: &'a NotificationChannel,
    /// The next handover, or the next start or end of an override, in Unix seconds.
    pub end: i64,
}

impl<'a> OnCallShift<'a> {
    /// Returns the shift of `rotation` at the Unix time `at`. `zone` is the cluster's. `None` = the channel is not a
    /// rotation, or nobody is on call.
    pub fn at(
        channels: &'a [NotificationChannel],
        rotation: &NotificationChannel,
        at: i64,
        zone: &TimeZone,
    ) -> Option<OnCallShift<'a>> {
        let period = period_at(channels, rotation, at, zone)?;
        Some(OnCallShift { channel: period.channel?, end: period.end })
    }
}

/// A time during which the same channel is on call for the same reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OnCallPeriod<'a> {
    /// Start, in Unix seconds.
    pub start: i64,
    /// End, in Unix seconds.
    pub end: i64,
    /// The channel that is on call; `None` = all members are disabled.
    pub channel: Option<&'a NotificationChannel>,
    /// ID of the override that applies.
    pub override_id: Option<u32>,
}

impl OnCallPeriod<'_> {
    /// Returns the ID of the channel that is on call.
    pub fn channel_id(&self) -> Option<u32> {
        self.channel.map(|channel| channel.id)
    }
}

impl NotificationChannel {
    /// Returns the channel's schedule if it is an on-call rotation.
    pub fn rotation(&self) -> Option<Rotation> {
        Rotation::from_stored(&self.target)?.ok()
    }

    /// Returns consecutive periods that cover a range of Unix times; empty if the channel is not a rotation. `zone` is
    /// the cluster's.
    pub fn on_call_periods<'a>(
        &self,
        channels: &'a [NotificationChannel],
        range: Range<i64>,
        zone: &TimeZone,
    ) -> Vec<OnCallPeriod<'a>> {
        let (mut periods, mut at) = (Vec::<OnCallPeriod<'a>>::new(), range.start);
        while at < range.end
            && let Some(period) = period_at(channels, self, at, zone)
        {
            at = period.end;
            match periods.last_mut() {
                Some(last)
                    if (last.channel_id(), last.override_id) == (period.channel_id(), period.override_id) =>
                {
                    last.end = period.end;
                }
                _ => periods.push(period),
            }
        }
        periods
    }
}

/// Returns who is on call from `at` until the answer may change. The newest override wins. An override or a member
/// whose channel cannot be notified is skipped, so that somebody else is.
fn period_at<'a>(
    channels: &'a [NotificationChannel],
    rotation: &NotificationChannel,
    at: i64,
    zone: &TimeZone,
) -> Option<OnCallPeriod<'a>> {
    let schedule = rotation.rotation()?;
    let substitute = |one: &OnCallOverride| {
        let channel = channels.iter().find(|channel| channel.id == one.channel);
        channel.filter(|channel| !channel.disabled && channel.rotation().is_none())
    };
    let mut next_override = i64::MAX;
    for one in rotation.overrides.iter().rev().filter(|one| at < one.end) {
        let Some(channel) = substitute(one) else { continue };
        if one.start <= at {
            let end = one.end.min(next_override);
            return Some(OnCallPeriod { start: at, end, channel: Some(channel), override_id: Some(one.id) });
        }
        next_override = next_override.min(one.start);
    }
    let local_s = wall_clock(at, zone);
    let find_by_name =
        |name: &str| channels.iter().find(|channel| channel.name.to_lowercase() == name.to_lowercase());
    let channel = schedule.on_call(local_s).filter_map(find_by_name).find(|channel| !channel.disabled);
    let handover = first_time_at(schedule.shift_end(local_s), zone).filter(|handover| *handover > at);
    let end = handover.unwrap_or(i64::MAX).min(next_override);
    Some(OnCallPeriod { start: at, end, channel, override_id: None })
}

/// Converts a Unix time to local seconds. The result pauses while a clock change repeats an hour, so that a handover
/// within that hour happens only once.
pub(crate) fn wall_clock(at: i64, zone: &TimeZone) -> i64 {
    let local = |at: i64| at + offset_at(zone, at);
    let change = Timestamp::from_second(at + 1).ok().and_then(|next| zone.preceding(next).next());
    local(at).max(change.map_or(i64::MIN, |change| local(change.timestamp().as_second() - 1)))
}

/// Returns the first Unix time at which the wall clock shows `local_s` or later.
fn first_time_at(local_s: i64, zone: &TimeZone) -> Option<i64> {
    let local = Offset::UTC.to_datetime(Timestamp::from_second(local_s).ok()?);
    let earlier = zone.to_ambiguous_timestamp(local).earlier().ok()?;
    let is_skipped = wall_clock(earlier.as_second(), zone) < local_s;
    Some(if is_skipped { zone.following(earlier).next()?.timestamp() } else { earlier }.as_second())
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3600;

    /// Returns a rotation, followed by the channels Kim (2), Robin (3) and Alex (4).
    fn channels(rotation: &str) -> Vec<NotificationChannel> {
        let targets = [("On call", rotation), ("Kim", "k@a.org"), ("Robin", "r@a.org"), ("Alex", "a@a.org")]
            .into_iter();
        let channel = |((name, target), id): ((&str, &str), u32)| NotificationChannel {
            id,
            name: name.into(),
            target: target.into(),
            ..NotificationChannel::default()
        };
        targets.zip(1..).map(channel).collect()
    }

    /// Returns the channel and the end, in hours, of each period of the first day.
    fn first_day(channels: &[NotificationChannel]) -> Vec<(Option<u32>, i64)> {
        let periods = channels[0].on_call_periods(channels, 0..24 * HOUR, &TimeZone::UTC);
        periods.iter().map(|period| (period.channel_id(), period.end / HOUR)).collect()
    }

    #[test]
    fn skips_missing_and_disabled_members() {
        let mut channels = channels("daily 09:00: kim, Robin, gone");
        assert_eq!(first_day(&channels), [(Some(2), 33)]);
        assert_eq!(OnCallShift::at(&channels, &channels[1], 0, &TimeZone::UTC), None);
        channels[1].disabled = true;
        assert_eq!(first_day(&channels), [(Some(3), 33)]);
        channels[2].disabled = true;
        assert_eq!(first_day(&channels), [(None, 33)]);
        assert_eq!(OnCallShift::at(&channels, &channels[0], 0, &TimeZone::UTC), None);
    }

    #[test]
    fn the_newest_override_that_can_be_notified_wins() {
        let mut channels = channels("daily: Kim");
        let hours = |id, channel, start: i64, end: i64| OnCallOverride {
            id,
            channel,
            start: start * HOUR,
            end: end * HOUR,
            user: String::new(),
        };
        channels[0].overrides = vec![hours(1, 3, 2, 10), hours(2, 4, 4, 6), hours(3, 99, 0, 24)];
        assert_eq!(
            first_day(&channels),
            [(Some(2), 2), (Some(3), 4), (Some(4), 6), (Some(3), 10), (Some(2), 24)]
        );
        channels[3].disabled = true;
        assert_eq!(first_day(&channels), [(Some(2), 2), (Some(3), 10), (Some(2), 24)]);
    }

    #[test]
    fn clock_changes_neither_skip_nor_repeat_a_handover() {
        let (channels, zone) = (channels("daily 02:30: Kim, Robin"), TimeZone::get("Europe/Berlin").unwrap());
        let time = |text: &str| text.parse::<Timestamp>().unwrap().as_second();
        let shift = |at| OnCallShift::at(&channels, &channels[0], at, &zone).unwrap();
        for (handover, next) in [
            ("2027-03-28T01:00:00Z", "2027-03-29T00:30:00Z"),
            ("2027-10-31T00:30:00Z", "2027-11-01T01:30:00Z"),
        ] {
            let (handover, next) = (time(handover), time(next));
            assert_eq!((shift(handover - 12 * HOUR).end, shift(handover - 1).end), (handover, handover));
            assert_ne!(shift(handover - 1).channel, shift(handover).channel);
            assert_eq!(shift(handover).end, next);
            assert!((handover..next).step_by(600).all(|at| shift(at) == shift(handover)));
        }
    }
}
