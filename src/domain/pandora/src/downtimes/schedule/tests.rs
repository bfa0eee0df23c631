use super::*;
use crate::Columns;

const NOW: i64 = 1_800_000_000;

/// Translates from a zone to UTC. Returns each period as `PATTERN for MINUTES`, followed by the notes.
fn translate(source_zone: &str, cells: &[(&str, &str)]) -> Result<Vec<String>, String> {
    let row = Row::new(&Columns::new(cells.iter().map(|cell| cell.0)), cells.iter().map(|cell| cell.1));
    let Schedule { periods, notes } =
        schedule(&row, &TimeZone::get(source_zone).unwrap(), &TimeZone::UTC, NOW)?;
    Ok(periods.iter().map(|one| format!("{} for {}", one.cron, one.duration_s / 60)).chain(notes).collect())
}

fn periodic(
    zone: &str,
    kind: &str,
    [from, to]: [&str; 2],
    days: &[(&str, &str)],
) -> Result<Vec<String>, String> {
    let times = [("periodically_time_from", from), ("periodically_time_to", to)];
    translate(
        zone,
        &[&[("type_execution", "periodically"), ("type_periodicity", kind)], &times, days].concat(),
    )
}

fn cron(zone: &str, from: &str, to: &str) -> Result<Vec<String>, String> {
    translate(zone, &[("type_execution", "cron"), ("cron_interval_from", from), ("cron_interval_to", to)])
}

#[test]
fn weekly_schedules_move_across_midnight_with_the_time_zone() {
    let days = [("monday", "1"), ("tuesday", "1"), ("friday", "1")];
    let weekly = |zone, times| periodic(zone, "weekly", times, &days);
    assert_eq!(weekly("UTC", ["03:00:00", "03:45:00"]).unwrap(), ["0 3 * * 1-2,5 for 45"]);
    assert_eq!(weekly("Asia/Kolkata", ["03:00:00", "03:45:00"]).unwrap(), ["30 21 * * 0-1,4 for 45"]);
    let seasonal = weekly("Europe/Berlin", ["03:00:00", "03:45:00"]).unwrap();
    assert!(
        seasonal[0] == "0 1 * * 1-2,5 for 45" && seasonal[1].contains("part of the year"),
        "{seasonal:?}"
    );
    assert_eq!(weekly("UTC", ["23:00:00", "01:00:00"]).unwrap()[0], "0 23 * * 1-2,5 for 120");
    assert_eq!(weekly("UTC", ["03:00:00", "03:00:00"]).unwrap_err(), NEVER);
    assert_eq!(periodic("UTC", "weekly", ["03:00:00", "04:00:00"], &[]).unwrap_err(), NEVER);
}

#[test]
fn a_monthly_span_stays_within_its_month() {
    let monthly = |first, last| {
        let days = [("periodically_day_from", first), ("periodically_day_to", last)];
        periodic("UTC", "monthly", ["10:00:00", "11:00:00"], &days).unwrap()
    };
    assert_eq!(monthly("5", "6"), ["0 10 5 * * for 1500"]);
    assert_eq!(monthly("30", "31")[..2], ["0 10 30 4,6,9,11 * for 60", "0 10 30 1,3,5,7-8,10,12 * for 1500"]);
    assert_eq!(monthly("31", "1")[0], "0 10 31 1,3,5,7-8,10,12 * for 1500");
}

#[test]
fn cron_schedules_last_from_each_start_to_the_next_end() {
    assert_eq!(cron("UTC", "* 4 * * *", "* 6 * * *").unwrap(), ["0 4 * * * for 120"]);
    assert_eq!(cron("Asia/Tokyo", "50 * * * *", "5 * * * *").unwrap(), ["50 * * * * for 15"]);
    assert_eq!(
        cron("UTC", "0 18 * * 1-5", "0 8 * * 1-5").unwrap(),
        ["0 18 * * 1-4 for 840", "0 18 * * 5 for 3720"]
    );
    assert_eq!(cron("UTC", "0 0 31 12 *", "0 0 2 1 *").unwrap(), ["0 0 31 12 * for 2880"]);
    assert_eq!(cron("UTC", "0 2 1-7 * 0", "0 3 * * *").unwrap(), ["0 2 1-7 * 0 for 60"]);
    assert!(cron("Asia/Tokyo", "0 2 1-7 * 0", "0 3 * * *").is_err());
    for end in ["0 0 30 2 *", "0 2 * * *", ""] {
        assert!(cron("UTC", "0 2 * * *", end).is_err(), "{end}");
    }
}

#[test]
fn lasting_silence_is_pointed_out() {
    let always =
        periodic("UTC", "weekly", ["00:00:00", "23:59:59"], &WEEKDAYS.map(|day| (day, "1"))).unwrap();
    assert!(always[1].contains("nearly all the time"), "{always:?}");
    let notes = |range| once(range, &TimeZone::UTC, NOW).unwrap().notes.concat();
    assert!(notes(NOW..NOW + 5 * YEAR_S).contains("January 2032"));
    assert!(notes(0..i64::MAX).contains("2069"));
    assert_eq!(notes(NOW + YEAR_S..NOW + YEAR_S + DAY_S), "");
}
