//! Parses and formats rule settings: `mon-fri`, `22:00-06:00`, `Kim, Robin after 15 min`.

use super::name_list::{exact, read_exact_name};
use super::{RuleChannel, Window};
use crate::time::{
    format_duration, format_time_of_day, format_weekdays, parse_duration, parse_hours, parse_weekdays,
    zone_name,
};
use elpis_i18n::tr;
use jiff::tz::TimeZone;

pub(super) const DAYS: [&str; 7] =
    ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];

impl Window {
    /// Sets the active weekdays from text such as `mon-fri` or `sat sun`; empty = every day.
    ///
    /// # Errors
    /// If the input is not a list of weekdays.
    pub fn set_days(&mut self, input: &str) -> Result<(), String> {
        self.days = parse_weekdays(input)?;
        Ok(())
    }

    /// Formats the weekdays in the syntax that [`Window::set_days`] accepts; empty = every day.
    pub fn format_days(&self) -> String {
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
    pub fn set_hours(&mut self, input: &str) -> Result<(), String> {
        (self.from, self.to) = parse_hours(input)?;
        self.schedule = None;
        Ok(())
    }

    /// Formats the hours in the syntax that [`Window::set_schedule`] accepts.
    pub fn format_hours(&self) -> String {
        if let Some(schedule) = &self.schedule {
            return super::schedule::format(schedule);
        }
        if self.from == self.to {
            return String::new();
        }
        format!("{}-{}", format_time_of_day(self.from), format_time_of_day(self.to))
    }

    /// Describes the days and hours: `Fri, 22:00 to 06:00 the next day, Europe/Madrid`.
    pub fn describe(&self, zone: &TimeZone) -> String {
        let (from, to) = (format_time_of_day(self.from), format_time_of_day(self.to));
        let hours = match self.to {
            _ if self.schedule.is_some() && self.days == [true; 7] => {
                return format!("{}, {}", self.format_hours(), zone_name(zone));
            }
            _ if self.schedule.is_some() => self.format_hours(),
            _ if self.from == self.to => tr!("all day"),
            0 => tr!("{from} to 24:00"),
            _ if self.from > self.to => tr!("{from} to {to} the next day"),
            _ => tr!("{from} to {to}"),
        };
        format!("{}, {hours}, {}", format_weekdays(self.days), zone_name(zone))
    }
}

/// Parses a rule's channel list: `Kim, Robin after 15 min, Boss from 3 to 5`. Returns the channels by name,
/// with their ids left at 0. A name may be quoted as in a selector: `exact:"Kim, after hours" from 2`.
///
/// # Errors
/// If a delay or a notification number is invalid.
pub fn parse_rule_channels(input: &str) -> Result<Vec<(String, RuleChannel)>, String> {
    let (mut channels, mut rest) = (Vec::new(), input.trim_start());
    while !rest.is_empty() {
        let (quoted, after) = read_exact_name(rest).map_or((None, rest), |(name, after)| (Some(name), after));
        let (entry, following) = after.split_once(',').unwrap_or((after, ""));
        let (name, channel) = parse_escalation(entry.trim_end()).map_err(|why| match quoted {
            Some(_) => why,
            None => format!("{why}. If this is the channel's name, write {}", exact(entry.trim_end())),
        })?;
        match (quoted, name) {
            (None, "") => {}
            (None, _) => channels.push((name.to_owned(), channel)),
            (Some(quoted), "") => channels.push((quoted, channel)),
            (Some(_), _) => {
                return Err(format!("{name:?} follows a quoted name; separate channels with commas"));
            }
        }
        rest = following.trim_start();
    }
    Ok(channels)
}

/// Splits the delay and the firings off the end of an entry.
fn parse_escalation(entry: &str) -> Result<(&str, RuleChannel), String> {
    let number = |text: &str| {
        let number = text.trim().parse::<u32>();
        number.map_err(|_| format!("{text:?} is not a notification number; use the format Kim from 2 to 5"))
    };
    let (mut name, mut channel) = (entry, RuleChannel::default());
    if let Some((before, firings)) = name.rsplit_once(" from ") {
        let (from, to) = firings.split_once(" to ").unwrap_or((firings, "0"));
        (name, channel.from, channel.to) = (before, number(from)?, number(to)?);
    }
    if let Some((before, delay)) = name.rsplit_once(" after ") {
        (name, channel.after_s) = (before, parse_duration(delay)?);
    }
    Ok((name.trim(), channel))
}

/// Quotes a channel's name if a part of it could be read as a separator, a delay or a range of firings.
fn quote_if_ambiguous(name: &str) -> String {
    let has_keyword = name.split(' ').skip(1).any(|word| matches!(word, "from" | "after"));
    if has_keyword || name.contains(',') || name.starts_with("exact:\"") {
        exact(name)
    } else {
        name.to_owned()
    }
}

/// Formats a channel list in the syntax that [`parse_rule_channels`] accepts.
pub fn format_rule_channels(channels: &[(String, RuleChannel)]) -> String {
    let format_entry = |(name, channel): &(String, RuleChannel)| {
        let after = if channel.after_s > 0 {
            format!(" after {}", format_duration(channel.after_s))
        } else {
            String::new()
        };
        let firings = match (channel.from, channel.to) {
            (0, 0) => String::new(),
            (from, to) if to < from => format!(" from {from}"),
            (from, to) => format!(" from {from} to {to}"),
        };
        format!("{}{after}{firings}", quote_if_ambiguous(name))
    };
    channels.iter().map(format_entry).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn channel_list_round_trips() {
        let text = "Kim, Robin after 15 min, On call after 1 h from 2, Boss from 3 to 5";
        let channels = parse_rule_channels(text).unwrap();
        assert_eq!(format_rule_channels(&channels), text);
        assert_eq!(
            channels[2],
            ("On call".into(), RuleChannel { after_s: 3600, from: 2, ..RuleChannel::default() })
        );
        assert_eq!(parse_rule_channels(" , ").unwrap(), []);
        assert!(
            parse_rule_channels("Kim after lunch").is_err() && parse_rule_channels("Kim from two").is_err()
        );
    }

    #[test]
    fn a_rule_can_refer_to_any_channel_name() {
        let late = RuleChannel { after_s: 60, from: 2, to: 3, ..RuleChannel::default() };
        for name in [
            "Pager from Ops",
            "Kim, Robin",
            "Desk after hours",
            "Boss from 3",
            "Pager from",
            "after 5",
            "\"a\"",
            "exact:\"a",
            "a\", \"b",
        ] {
            let channels = [(name.to_owned(), RuleChannel::default()), (name.to_owned(), late)];
            assert_eq!(parse_rule_channels(&format_rule_channels(&channels)).unwrap(), channels, "{name}");
        }
        assert!(parse_rule_channels("Pager from Ops").unwrap_err().ends_with("exact:\"Pager from Ops\""));
        assert!(parse_rule_channels("exact:\"Kim\" Robin").is_err());
    }

    #[test]
    fn parses_and_formats_days_and_hours() {
        let mut window = Window::default();
        for (input, formatted) in [
            ("mon-fri", "mon tue wed thu fri"),
            ("sat, Sunday", "sat sun"),
            ("sat-mon", "mon sat sun"),
            ("", ""),
        ] {
            window.set_days(input).unwrap();
            assert_eq!(window.format_days(), formatted);
        }
        for (input, formatted) in [("08:00-18:30", "08:00-18:30"), ("22-6", "22:00-06:00"), (" ", "")] {
            window.set_hours(input).unwrap();
            assert_eq!(window.format_hours(), formatted);
        }
        assert!(window.set_days("someday").is_err());
        assert!(window.set_hours("08:00").is_err() && window.set_hours("25:00-26:00").is_err());
    }
}
