//! The five-field schedule of `module_crontab`.

use std::fmt;
use std::str::FromStr;

/// A set of minutes, in local time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Crontab {
    /// One bit per allowed value of minute, hour, day, month and weekday.
    fields: [u64; 5],
    text: String,
}

/// Name, minimum and maximum. Both 0 and 7 are Sunday.
const FIELDS: [(&str, u8, u8); 5] =
    [("minute", 0, 59), ("hour", 0, 23), ("day", 1, 31), ("month", 1, 12), ("weekday", 0, 7)];

impl Crontab {
    /// Whether all five fields match. `day` and `month` count from 1; `weekday` is 0 for Sunday.
    pub fn matches(&self, minute: u8, hour: u8, day: u8, month: u8, weekday: u8) -> bool {
        let time = [minute, hour, day, month, weekday];
        self.fields.iter().zip(time).all(|(allowed, value)| value < 64 && allowed & (1 << value) != 0)
    }

    /// The five fields, separated by single spaces.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Whether the schedule has no steps or lists, which a Pandora FMS server ignores in a `crontab` element.
    pub fn is_simple(&self) -> bool {
        !self.text.contains(['/', ','])
    }

    /// Whether it names times of day, so that neither the minute nor the hour starts with `*`.
    pub fn has_fixed_times(&self) -> bool {
        !self.text.split(' ').take(2).any(|field| field.starts_with('*'))
    }

    /// False for dates such as 30 February.
    fn has_a_date(&self) -> bool {
        const MONTH_DAYS: [u32; 12] = [31, 29, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];
        let [_, _, days, months, _] = self.fields;
        (1..)
            .zip(MONTH_DAYS)
            .any(|(month, last)| months & (1u64 << month) != 0 && days.trailing_zeros() <= last)
    }
}

impl fmt::Display for Crontab {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl FromStr for Crontab {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let words: Vec<&str> = text.split_whitespace().collect();
        if words.len() != FIELDS.len() {
            return Err("expected five fields: minute, hour, day, month and weekday".to_owned());
        }
        let mut fields = [0; 5];
        for ((allowed, word), (name, min, max)) in fields.iter_mut().zip(&words).zip(FIELDS) {
            for item in word.split(',') {
                *allowed |= parse_item(item, min, max, name == "weekday").ok_or_else(|| {
                    format!("invalid {name}; use `*`, numbers from {min} to {max}, ranges, steps or lists")
                })?;
            }
        }
        fields[4] |= fields[4] >> 7;
        let crontab = Self { fields, text: words.join(" ") };
        if !crontab.has_a_date() {
            return Err("the day does not exist in that month; correct the day or month".to_owned());
        }
        Ok(crontab)
    }
}

/// Parses `*`, `N` or `A-B`, each with an optional `/STEP`. A range with A > B wraps around.
fn parse_item(item: &str, min: u8, max: u8, weekday: bool) -> Option<u64> {
    let number = |text: &str| text.parse::<u8>().ok().filter(|number| (min..=max).contains(number));
    let (range, step) = match item.split_once('/') {
        Some((range, step)) => {
            (range, Some(step.parse::<u8>().ok().filter(|step| (1..=max).contains(step))?))
        }
        None => (item, None),
    };
    let (first, last) = match range.split_once('-') {
        Some((first, last)) => (number(first)?, number(last)?),
        None if range == "*" => (min, max),
        None if step.is_some() => (number(range)?, max),
        None => (number(range)?, number(range)?),
    };
    let values: Vec<u8> = if first <= last {
        (first..=last).collect()
    } else {
        // Sunday has two numbers, but must count as one step.
        (first..=max).chain(min + u8::from(weekday)..=last).collect()
    };
    Some(values.into_iter().step_by(step.unwrap_or(1).into()).fold(0, |bits, value| bits | (1 << value)))
}
