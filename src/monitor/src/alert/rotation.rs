//! On-call rotations of channels: `weekly: Kim, Robin`, `daily 09:00: Kim, Robin, Alex`.

use crate::time::{format_time_of_day, parse_time_of_day};

const DAY_S: i64 = 86_400;
/// The weekday of the Unix epoch, counted from Monday.
const THURSDAY: i64 = 3;
/// Suffix that marks the member who should be on call from now on.
const NOW_MARK: &str = "(now)";

/// An on-call rotation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rota {
    /// Length of a shift in days. A weekly shift begins on Monday.
    days: i64,
    /// Handover time, in seconds since midnight.
    at_s: u32,
    /// The members' channel names, in rotation order.
    pub ways: Vec<String>,
}

impl Rota {
    /// Parses a stored rotation. Returns `None` if `to` is another type of target.
    ///
    /// # Errors
    /// If the rotation has no members or an invalid handover time.
    pub fn typed(to: &str) -> Option<Result<Rota, String>> {
        // Earlier releases stored times such as 08:75 and treated them as the next full hour.
        let next_hour = |time: &str| {
            let (hour, minute) = time.split_once(':')?;
            minute.parse::<u32>().ok().filter(|minute| *minute >= 60)?;
            hour.parse::<u32>().ok().filter(|hour| *hour < 23).map(|hour| (hour + 1) * 3600)
        };
        Rota::parse(to, |time| parse_time_of_day(time).or_else(|error| next_hour(time).ok_or(error)))
    }

    fn parse(to: &str, parse_time: impl Fn(&str) -> Result<u32, String>) -> Option<Result<Rota, String>> {
        let to = to.trim();
        let word = to.split([' ', ':']).next()?;
        let days = match word.to_lowercase().as_str() {
            // An email address with a display name, such as `Daily Ops <ops@example.org>`.
            _ if to.contains('<') && !to.contains(':') => return None,
            "daily" => 1,
            "weekly" => 7,
            _ => return None,
        };
        // Find the first colon that is not part of a time.
        let rest = &to[word.len()..];
        let is_end = |(at, _): &(usize, &str)| !rest[at + 1..].starts_with(|c: char| c.is_ascii_digit());
        let odd =
            || format!("a member is missing in {to:?}; use weekly: Kim, Robin, or daily 09:00: Kim, Robin");
        let Some((end, _)) = rest.match_indices(':').find(is_end) else { return Some(Err(odd())) };
        let (time, names) = (rest[..end].trim().trim_start_matches("at "), &rest[end + 1..]);
        let at_s = if time.is_empty() { Ok(0) } else { parse_time(time) };
        let ways: Vec<String> = names.split(',').map(|name| name.trim().to_owned()).collect();
        Some(match at_s {
            Ok(at_s) if i64::from(at_s) == DAY_S => {
                Err("a shift cannot start at 24:00; write 00:00".to_owned())
            }
            Ok(_) if ways.iter().any(String::is_empty) => Err(odd()),
            at_s => at_s.map(|at_s| Rota { days, at_s, ways }),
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
    pub fn edited(to: &str, previous: &str, local_s: i64) -> Option<Result<String, String>> {
        let mut rota = match Rota::parse(to, parse_time_of_day)? {
            Ok(rota) => rota,
            Err(error) => return Some(Err(error)),
        };
        let mut marked = Vec::new();
        for (index, name) in rota.ways.iter_mut().enumerate() {
            if let Some(plain) = name.strip_suffix(NOW_MARK) {
                *name = plain.trim_end().to_owned();
                marked.push(index);
            }
        }
        if marked.len() > 1 {
            return Some(Err(format!("only one member can be marked {NOW_MARK}")));
        }
        let (count, slot) = (rota.ways.len(), rota.slot(local_s));
        // A member can be listed twice. Searching from the current slot leaves an unchanged list alone.
        let position = |name: &str| {
            let mut indices = (slot..slot + count).map(|index| index % count);
            indices.find(|index| rota.ways[*index].to_lowercase() == name.to_lowercase())
        };
        let previous = Rota::typed(previous).and_then(Result::ok);
        if let Some(current) = marked.pop().or_else(|| previous?.on_call(local_s).find_map(position)) {
            rota.ways.rotate_left((current + count - slot) % count);
        }
        let time = if rota.at_s == 0 { String::new() } else { format!(" {}", format_time_of_day(rota.at_s)) };
        Some(Ok(format!(
            "{}{time}: {}",
            if rota.days == 1 { "daily" } else { "weekly" },
            rota.ways.join(", ")
        )))
    }

    /// Returns the index of the member who is on call.
    fn slot(&self, local_s: i64) -> usize {
        usize::try_from(self.turn(local_s).rem_euclid(self.ways.len().max(1) as i64)).unwrap_or(0)
    }

    /// Returns the member who is on call at `local_s` (local Unix seconds), followed by the others in order.
    pub fn on_call(&self, local_s: i64) -> impl Iterator<Item = &str> {
        self.ways.iter().cycle().skip(self.slot(local_s)).take(self.ways.len()).map(String::as_str)
    }

    /// Returns the end of the current shift, in local Unix seconds.
    pub fn turn_ends(&self, local_s: i64) -> i64 {
        ((self.turn(local_s) + 1) * self.days - THURSDAY) * DAY_S + i64::from(self.at_s)
    }

    fn turn(&self, local_s: i64) -> i64 {
        ((local_s - i64::from(self.at_s)).div_euclid(DAY_S) + THURSDAY).div_euclid(self.days)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Monday, 2026-11-16, 00:00.
    const MONDAY: i64 = 20_773 * DAY_S;

    #[test]
    fn turns_are_taken_by_week_and_by_day() {
        let rota = |to: &str| Rota::typed(to).unwrap().unwrap();
        let who = |rota: &Rota, at: i64| rota.on_call(at).next().unwrap().to_owned();
        let weekly = rota("weekly: Kim, Robin");
        let first = who(&weekly, MONDAY);
        assert_eq!(who(&weekly, MONDAY + 7 * DAY_S - 1), first);
        assert_ne!(who(&weekly, MONDAY + 7 * DAY_S), first);
        assert_ne!(who(&weekly, MONDAY - 1), first);
        assert_eq!(weekly.on_call(MONDAY).count(), 2, "the other member follows as the backup");
        assert_eq!([MONDAY - 1, MONDAY].map(|at| weekly.turn_ends(at)), [MONDAY, MONDAY + 7 * DAY_S]);
        let daily = rota("daily 09:30: Kim, Robin, Alex");
        let on_call = [0, 9, 10, 34, 58].map(|hours| who(&daily, MONDAY + hours * 3600));
        assert_eq!(on_call[0], on_call[1], "no handover before 09:30");
        assert!(on_call[1] != on_call[2] && on_call[2] != on_call[3] && on_call[3] != on_call[1]);
        assert_eq!(on_call[4], on_call[1]);
        let half_past_nine = MONDAY + 9 * 3600 + 1800;
        assert_eq!(daily.turn_ends(MONDAY), half_past_nine);
        assert_eq!(daily.turn_ends(half_past_nine), half_past_nine + DAY_S);
    }

    #[test]
    fn editing_a_rotation_keeps_the_current_shift() {
        for week in 0..6 {
            let now = MONDAY + week * 7 * DAY_S + 3600;
            let edit = |to: &str, previous: &str| Rota::edited(to, previous, now).unwrap().unwrap();
            let order =
                |to: &str| Rota::typed(to).unwrap().unwrap().on_call(now).collect::<Vec<_>>().join(" ");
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
    fn an_impossible_handover_time_is_refused_unless_it_is_stored_already() {
        let to = "daily 08:75: Kim, Robin";
        assert!(Rota::edited(to, "", 0).unwrap().unwrap_err().contains("go up to 59"));
        assert_eq!(Rota::typed(to), Rota::typed("daily 09:00: Kim, Robin"));
    }

    #[test]
    fn what_is_odd_is_said() {
        assert_eq!(Rota::typed("kim@example.org"), None);
        assert_eq!(Rota::typed("weeklykim@example.org"), None);
        for odd in ["weekly", "weekly:", "daily 09:00", "weekly: Kim,, Robin"] {
            assert!(Rota::typed(odd).unwrap().unwrap_err().contains("a member is missing"), "{odd}");
        }
    }
}
