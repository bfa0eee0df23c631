//! On-call rotations of channels: `weekly: Kim, Robin`, `daily 09:00: Kim, Robin, Alex`.

use crate::time::{format_time_of_day, parse_time_of_day};

const DAY_S: i64 = 86_400;
/// The weekday of the Unix epoch, counted from Monday.
const THURSDAY: i64 = 3;
/// Suffix that marks the member who should be on call from now on.
const NOW_MARK: &str = "(now)";

/// An on-call rotation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rotation {
    /// Length of a shift in days. A weekly shift begins on Monday.
    shift_days: i64,
    /// Handover time, in seconds since midnight.
    handover_s: u32,
    /// The members' channel names, in rotation order.
    pub members: Vec<String>,
}

impl Rotation {
    /// Parses a stored rotation. Returns `None` if `to` is another type of target.
    ///
    /// # Errors
    /// If the rotation has no members or an invalid handover time.
    pub fn from_stored(to: &str) -> Option<Result<Rotation, String>> {
        // Earlier releases stored times such as 08:75 and treated them as the next full hour.
        let next_hour = |time: &str| {
            let (hour, minute) = time.split_once(':')?;
            minute.parse::<u32>().ok().filter(|minute| *minute >= 60)?;
            hour.parse::<u32>().ok().filter(|hour| *hour < 23).map(|hour| (hour + 1) * 3600)
        };
        Rotation::parse(to, |time| parse_time_of_day(time).or_else(|error| next_hour(time).ok_or(error)))
    }

    fn parse(to: &str, parse_time: impl Fn(&str) -> Result<u32, String>) -> Option<Result<Rotation, String>> {
        let to = to.trim();
        let word = to.split([' ', ':']).next()?;
        let shift_days = match word.to_lowercase().as_str() {
            // An email address with a display name, such as `Daily Ops <ops@example.org>`.
            _ if to.contains('<') && !to.contains(':') => return None,
            "daily" => 1,
            "weekly" => 7,
            _ => return None,
        };
        // Find the first colon that is not part of a time.
        let rest = &to[word.len()..];
        let is_end = |(at, _): &(usize, &str)| !rest[at + 1..].starts_with(|c: char| c.is_ascii_digit());
        let missing_member =
            || format!("a member is missing in {to:?}; use weekly: Kim, Robin, or daily 09:00: Kim, Robin");
        let Some((end, _)) = rest.match_indices(':').find(is_end) else { return Some(Err(missing_member())) };
        let (time, names) = (rest[..end].trim().trim_start_matches("at "), &rest[end + 1..]);
        let handover_s = if time.is_empty() { Ok(0) } else { parse_time(time) };
        let members: Vec<String> = names.split(',').map(|name| name.trim().to_owned()).collect();
        Some(match handover_s {
            Ok(handover_s) if i64::from(handover_s) == DAY_S => {
                Err("a shift cannot start at 24:00; write 00:00".to_owned())
            }
            Ok(_) if members.iter().any(String::is_empty) => Err(missing_member()),
            handover_s => handover_s.map(|handover_s| Rotation { shift_days, handover_s, members }),
        })
    }

    /// Returns the text to store when a user replaces `previous` with `to`, or `None` if `to` is not a
    /// rotation.
    ///
    /// The position in the list determines who is on call, so the list is rotated to keep the current shift
    /// with the right member: the one marked `(now)`, or else the first in the previous order who is still a
    /// member.
    ///
    /// # Errors
    /// As [`Rotation::from_stored`], and if several members are marked.
    pub fn apply_edit(to: &str, previous: &str, local_s: i64) -> Option<Result<String, String>> {
        let mut rotation = match Rotation::parse(to, parse_time_of_day)? {
            Ok(rotation) => rotation,
            Err(error) => return Some(Err(error)),
        };
        let mut marked = Vec::new();
        for (index, name) in rotation.members.iter_mut().enumerate() {
            if let Some(plain) = name.strip_suffix(NOW_MARK) {
                *name = plain.trim_end().to_owned();
                marked.push(index);
            }
        }
        if marked.len() > 1 {
            return Some(Err(format!("only one member can be marked {NOW_MARK}")));
        }
        let (count, on_call_index) = (rotation.members.len(), rotation.on_call_index(local_s));
        // A member can be listed twice. Searching from the current slot leaves an unchanged list alone.
        let position = |name: &str| {
            let mut indices = (on_call_index..on_call_index + count).map(|index| index % count);
            indices.find(|index| rotation.members[*index].to_lowercase() == name.to_lowercase())
        };
        let previous = Rotation::from_stored(previous).and_then(Result::ok);
        if let Some(current) = marked.pop().or_else(|| previous?.on_call(local_s).find_map(position)) {
            rotation.members.rotate_left((current + count - on_call_index) % count);
        }
        let time = if rotation.handover_s == 0 {
            String::new()
        } else {
            format!(" {}", format_time_of_day(rotation.handover_s))
        };
        Some(Ok(format!(
            "{}{time}: {}",
            if rotation.shift_days == 1 { "daily" } else { "weekly" },
            rotation.members.join(", ")
        )))
    }

    /// Returns the index of the member who is on call.
    fn on_call_index(&self, local_s: i64) -> usize {
        usize::try_from(self.shift_number(local_s).rem_euclid(self.members.len().max(1) as i64)).unwrap_or(0)
    }

    /// Returns the member who is on call at `local_s` (local Unix seconds), followed by the others in order.
    pub fn on_call(&self, local_s: i64) -> impl Iterator<Item = &str> {
        self.members
            .iter()
            .cycle()
            .skip(self.on_call_index(local_s))
            .take(self.members.len())
            .map(String::as_str)
    }

    /// Returns the end of the current shift, in local Unix seconds.
    pub fn shift_end(&self, local_s: i64) -> i64 {
        ((self.shift_number(local_s) + 1) * self.shift_days - THURSDAY) * DAY_S + i64::from(self.handover_s)
    }

    fn shift_number(&self, local_s: i64) -> i64 {
        ((local_s - i64::from(self.handover_s)).div_euclid(DAY_S) + THURSDAY).div_euclid(self.shift_days)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Monday, 2026-11-16, 00:00.
    const MONDAY: i64 = 20_773 * DAY_S;

    #[test]
    fn rotates_weekly_and_daily() {
        let rotation = |to: &str| Rotation::from_stored(to).unwrap().unwrap();
        let first_on_call = |rotation: &Rotation, at: i64| rotation.on_call(at).next().unwrap().to_owned();
        let weekly = rotation("weekly: Kim, Robin");
        let first = first_on_call(&weekly, MONDAY);
        assert_eq!(first_on_call(&weekly, MONDAY + 7 * DAY_S - 1), first);
        assert_ne!(first_on_call(&weekly, MONDAY + 7 * DAY_S), first);
        assert_ne!(first_on_call(&weekly, MONDAY - 1), first);
        assert_eq!(weekly.on_call(MONDAY).count(), 2, "the other member follows as the backup");
        assert_eq!([MONDAY - 1, MONDAY].map(|at| weekly.shift_end(at)), [MONDAY, MONDAY + 7 * DAY_S]);
        let daily = rotation("daily 09:30: Kim, Robin, Alex");
        let on_call = [0, 9, 10, 34, 58].map(|hours| first_on_call(&daily, MONDAY + hours * 3600));
        assert_eq!(on_call[0], on_call[1], "no handover before 09:30");
        assert!(on_call[1] != on_call[2] && on_call[2] != on_call[3] && on_call[3] != on_call[1]);
        assert_eq!(on_call[4], on_call[1]);
        let half_past_nine = MONDAY + 9 * 3600 + 1800;
        assert_eq!(daily.shift_end(MONDAY), half_past_nine);
        assert_eq!(daily.shift_end(half_past_nine), half_past_nine + DAY_S);
    }

    #[test]
    fn editing_a_rotation_keeps_the_current_shift() {
        for week in 0..6 {
            let now = MONDAY + week * 7 * DAY_S + 3600;
            let edit = |to: &str, previous: &str| Rotation::apply_edit(to, previous, now).unwrap().unwrap();
            let order = |to: &str| {
                Rotation::from_stored(to).unwrap().unwrap().on_call(now).collect::<Vec<_>>().join(" ")
            };
            let first = edit("Weekly: a, b (now)", "");
            assert_eq!(order(&first), "b a");
            let joined = edit("weekly: a, b, c", &first);
            assert_eq!(order(&joined), "b c a");
            assert_eq!(edit("weekly: a, b, c", &joined), joined, "repeating a command changes nothing");
            assert_eq!(order(&edit("DAILY at 9am: c, B, a", &joined)), "B a c");
            assert_eq!(order(&edit("weekly: a, c, d", &joined)), "c d a", "the next in line takes over");
        }
    }

    #[test]
    fn rejects_invalid_handover_time_unless_already_stored() {
        let to = "daily 08:75: Kim, Robin";
        assert!(Rotation::apply_edit(to, "", 0).unwrap().unwrap_err().contains("go up to 59"));
        assert_eq!(Rotation::from_stored(to), Rotation::from_stored("daily 09:00: Kim, Robin"));
    }

    #[test]
    fn rejects_rotation_with_missing_member() {
        assert_eq!(Rotation::from_stored("kim@example.org"), None);
        assert_eq!(Rotation::from_stored("weeklykim@example.org"), None);
        for invalid in ["weekly", "weekly:", "daily 09:00", "weekly: Kim,, Robin"] {
            assert!(
                Rotation::from_stored(invalid).unwrap().unwrap_err().contains("a member is missing"),
                "{invalid}"
            );
        }
    }
}
