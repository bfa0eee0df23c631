//! Parses and formats rule settings: `mon-fri`, `22:00-06:00`, `Kim, Robin after 15 min`.

use super::{Tell, Window};
use crate::time::{
    format_duration, format_time_of_day, format_weekdays, parse_duration, parse_hours, parse_weekdays,
    zone_name,
};
use jiff::tz::TimeZone;

pub(super) const DAYS: [&str; 7] =
    ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];

impl Window {
    /// Sets the active weekdays from text such as `mon-fri` or `sat sun`; empty = every day.
    ///
    /// # Errors
    /// If the input is not a list of weekdays.
    pub fn set_days(&mut self, typed: &str) -> Result<(), String> {
        self.days = parse_weekdays(typed)?;
        Ok(())
    }

    /// Formats the weekdays in the syntax that [`Window::set_days`] accepts; empty = every day.
    pub fn shown_days(&self) -> String {
        if self.days == [true; 7] {
            return String::new();
        }
        let on = DAYS.iter().zip(self.days).filter(|(_, on)| *on).filter_map(|(day, _)| day.get(..3));
        on.collect::<Vec<_>>().join(" ")
    }

    /// Sets the active hours from text such as `08:00-18:00` or, overnight, `22:00-06:00`; empty = all day.
    ///
    /// # Errors
    /// If the input is not a single range of hours.
    pub fn set_hours(&mut self, typed: &str) -> Result<(), String> {
        (self.from, self.to) = parse_hours(typed)?;
        Ok(())
    }

    /// Formats the hours in the syntax that [`Window::set_hours`] accepts.
    pub fn shown_hours(&self) -> String {
        if self.from == self.to {
            return String::new();
        }
        format!("{}-{}", format_time_of_day(self.from), format_time_of_day(self.to))
    }

    /// Describes the days and hours: `Fri, 22:00 to 06:00 the next day, Europe/Madrid`.
    pub fn describe(&self, zone: &TimeZone) -> String {
        let (from, to) = (format_time_of_day(self.from), format_time_of_day(self.to));
        let hours = match self.to {
            _ if self.from == self.to => "all day".to_owned(),
            0 => format!("{from} to 24:00"),
            _ if self.from > self.to => format!("{from} to {to} the next day"),
            _ => format!("{from} to {to}"),
        };
        format!("{}, {hours}, {}", format_weekdays(self.days), zone_name(zone))
    }
}

/// Parses a rule's channel list: `Kim, Robin after 15 min, Boss from 3 to 5`. Returns the channels by name,
/// with their ids left at 0.
///
/// # Errors
/// If a delay or a notification number is invalid.
pub fn tells_typed(typed: &str) -> Result<Vec<(String, Tell)>, String> {
    let one = |text: &str| {
        let number = |text: &str| {
            let number = text.trim().parse::<u32>();
            number
                .map_err(|_| format!("{text:?} is not a notification number; use the format Kim from 2 to 5"))
        };
        let mut tell = Tell::default();
        let mut name = text.trim();
        if let Some((before, firings)) = name.rsplit_once(" from ") {
            let (from, to) = firings.split_once(" to ").unwrap_or((firings, "0"));
            (name, tell.from, tell.to) = (before, number(from)?, number(to)?);
        }
        if let Some((before, length)) = name.rsplit_once(" after ") {
            (name, tell.after_s) = (before, parse_duration(length)?);
        }
        Ok((name.trim().to_owned(), tell))
    };
    typed.split(',').filter(|part| !part.trim().is_empty()).map(one).collect()
}

/// Formats a channel list in the syntax that [`parse_rule_channels`] accepts.
pub fn tells_shown(tells: &[(String, Tell)]) -> String {
    let one = |(name, tell): &(String, Tell)| {
        let after = if tell.after_s > 0 {
            format!(" after {}", format_duration(tell.after_s))
        } else {
            String::new()
        };
        let firings = match (tell.from, tell.to) {
            (0, 0) => String::new(),
            (from, to) if to < from => format!(" from {from}"),
            (from, to) => format!(" from {from} to {to}"),
        };
        format!("{name}{after}{firings}")
    };
    tells.iter().map(one).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_is_told_reads_what_it_shows() {
        let text = "Kim, Robin after 15 min, On call after 1 h from 2, Boss from 3 to 5";
        let tells = tells_typed(text).unwrap();
        assert_eq!(tells_shown(&tells), text);
        assert_eq!(tells[2], ("On call".into(), Tell { after_s: 3600, from: 2, ..Tell::default() }));
        assert_eq!(tells_typed(" , ").unwrap(), []);
        assert!(tells_typed("Kim after lunch").is_err() && tells_typed("Kim from two").is_err());
    }

    #[test]
    fn days_and_hours_read_what_they_show() {
        let mut window = Window::default();
        for (typed, shown) in [
            ("mon-fri", "mon tue wed thu fri"),
            ("sat, Sunday", "sat sun"),
            ("sat-mon", "mon sat sun"),
            ("", ""),
        ] {
            window.set_days(typed).unwrap();
            assert_eq!(window.shown_days(), shown);
        }
        for (typed, shown) in [("08:00-18:30", "08:00-18:30"), ("22-6", "22:00-06:00"), (" ", "")] {
            window.set_hours(typed).unwrap();
            assert_eq!(window.shown_hours(), shown);
        }
        assert!(window.set_days("someday").is_err());
        assert!(window.set_hours("08:00").is_err() && window.set_hours("25:00-26:00").is_err());
    }
}
