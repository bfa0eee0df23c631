//! Five-field cron patterns of modules. Each field is `*`, a number or a range; lists and steps are not
//! supported (docs/reference/monitoring.md, "Intervals and cron patterns").

/// One field of a pattern: an inclusive range, or `None` for `*`.
#[derive(Clone, Copy)]
struct Field(Option<(i64, i64)>);

impl Field {
    fn parse(text: &str) -> Option<Field> {
        if text == "*" {
            return Some(Field(None));
        }
        let number = |t: &str| t.bytes().all(|b| b.is_ascii_digit()).then(|| t.parse::<i64>().ok()).flatten();
        match text.split_once('-') {
            Some((a, b)) => Some(Field(Some((number(a)?, number(b)?)))),
            None => number(text).map(|n| Field(Some((n, n)))),
        }
    }

    fn matches(self, number: i64) -> bool {
        match self.0 {
            None => true,
            Some((a, b)) if a <= b => (a..=b).contains(&number),
            Some((a, b)) => number >= a || number <= b,
        }
    }
}

/// Converts days since the Unix epoch to (year, month, day of month).
pub(crate) fn civil_date(days: i64) -> (i64, i64, i64) {
    // Civil calendar algorithm with 400-year eras and years that start in March.
    let z = days + 719_468;
    let day_of_era = z.rem_euclid(146_097);
    let year_of_era = (day_of_era - day_of_era / 1460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let month = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * month + 2) / 5 + 1;
    // January and February belong to the year that began in the previous March.
    let year = z.div_euclid(146_097) * 400 + year_of_era + i64::from(month >= 10);
    (year, if month < 10 { month + 3 } else { month - 9 }, day)
}

/// A parsed cron pattern.
struct CronPattern([Field; 5]);

impl CronPattern {
    fn parse(text: &str) -> Option<CronPattern> {
        let fields: Option<Vec<Field>> = text.split_whitespace().map(Field::parse).collect();
        let [minute, hour, day, month, weekday] =
            fields.as_deref().and_then(|f| <[Field; 5]>::try_from(f).ok())?;
        let weekday = Field(weekday.0.filter(|(a, b)| *a <= 6 && *b <= 6));
        Some(CronPattern([minute, hour, day, month, weekday]))
    }

    fn day_matches(&self, days: i64) -> bool {
        let CronPattern([_, _, day, month, weekday]) = self;
        let (_, m, d) = civil_date(days);
        month.matches(m) && day.matches(d) && weekday.matches((days + 4).rem_euclid(7))
    }

    fn matches(&self, time: i64) -> bool {
        let CronPattern([minute, hour, ..]) = self;
        self.day_matches(time.div_euclid(86_400))
            && hour.matches(time.rem_euclid(86_400) / 3600)
            && minute.matches(time.rem_euclid(3600) / 60)
    }

    /// Returns the first matching minute that begins after `now`.
    fn next(&self, now: i64) -> Option<i64> {
        let CronPattern([minute, hour, ..]) = self;
        // Such a pattern never matches, and searching for it would visit every hour or minute of five years.
        if !(0..60).any(|n| minute.matches(n)) || !(0..24).any(|n| hour.matches(n)) {
            return None;
        }
        let mut time = (now.div_euclid(60) + 1) * 60;
        // Five years include every possible date, even 29 February.
        let end = now + 5 * 366 * 86_400;
        while time < end {
            let days = time.div_euclid(86_400);
            if !self.day_matches(days) {
                time = (days + 1) * 86_400;
            } else if !hour.matches(time.rem_euclid(86_400) / 3600) {
                time = (time.div_euclid(3600) + 1) * 3600;
            } else if !minute.matches(time.rem_euclid(3600) / 60) {
                time += 60;
            } else {
                return Some(time);
            }
        }
        None
    }
}

/// Returns the seconds from `now` (local Unix seconds) to the next run: `interval` if `now + interval`
/// matches or the pattern is invalid, otherwise the time until the next match.
pub fn next_delay(pattern: &str, now: i64, interval: i64) -> i64 {
    match CronPattern::parse(pattern) {
        Some(pattern) if !pattern.matches(now + interval) => {
            pattern.next(now).map_or(interval, |time| time - now)
        }
        _ => interval,
    }
}

/// Returns bit masks of the minutes, hours, days, months and weekdays that a pattern matches, with bit n for
/// the value n. Returns `None` if the pattern is invalid.
pub(crate) fn matching_values(pattern: &str) -> Option<[u64; 5]> {
    let CronPattern([minute, hour, day, month, weekday]) = CronPattern::parse(pattern)?;
    let fields = [(minute, 0..60), (hour, 0..24), (day, 1..32), (month, 1..13), (weekday, 0..7)];
    Some(fields.map(|(field, values)| values.filter(|n| field.matches(*n)).fold(0, |bits, n| bits | 1 << n)))
}
