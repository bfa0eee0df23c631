use elpis_agent_config::{Condition, ConditionalCommand, Crontab};

#[test]
fn conditions_match_values() {
    for (condition, accepted, rejected) in [
        ("> 5", &["6", " 5.1\n", "5,1", "93%", "1e3"][..], &["5", "", "high", "inf"][..]),
        (">= 50", &["50", "51"], &["49.9"]),
        ("<=-1.5", &["-1.5", "-2"], &["-1", "0"]),
        ("< 0", &["-1"], &["0"]),
        ("= 1", &["1", "1.0"], &["10"]),
        ("== 0", &["0"], &["1", "text"]),
        ("!= 0", &["1"], &["0", "text", "NaN"]),
        ("(-1, 5)", &["0", "4.9"], &["-1", "5"]),
        ("=~ ^disk full$", &["disk full\n"], &["disk"]),
    ] {
        let parsed: Condition = condition.parse().unwrap();
        for value in accepted {
            assert!(parsed.matches(value), "{value:?} {condition}");
        }
        for value in rejected {
            assert!(!parsed.matches(value), "{value:?} {condition}");
        }
    }
}

#[test]
fn invalid_conditions_are_refused() {
    for text in
        ["", "5", "> x", "> NaN", "> 1 extra", "(5, 1)", "(1 5)", "(1, 5", "=~", "=~ (", r"=~ (\w{99}){99}"]
    {
        assert!(text.parse::<Condition>().is_err(), "{text}");
    }
    assert!("> 1".parse::<ConditionalCommand>().is_err());
}

#[test]
fn the_command_follows_the_condition() {
    for condition in ["> 1", ">1", "( 1 , 3 )", "=~ ^2$"] {
        let parsed: ConditionalCommand = format!("{condition}\techo  '(a)'").parse().unwrap();
        assert_eq!(parsed.command, "echo  '(a)'");
        assert!(parsed.condition.matches("2"));
    }
}

#[test]
fn crontab_supports_steps_lists_and_wrapping_ranges() {
    let minutes = |field: &str| {
        let crontab: Crontab = format!("{field} * * * *").parse().unwrap();
        (0..=255).filter(|minute| crontab.matches(*minute, 0, 1, 1, 0)).collect::<Vec<u8>>()
    };
    assert_eq!(minutes("*/20"), [0, 20, 40]);
    assert_eq!(minutes("1,5-7,50/5"), [1, 5, 6, 7, 50, 55]);
    assert_eq!(minutes("10-20/5"), [10, 15, 20]);
    assert_eq!(minutes("58-1"), [0, 1, 58, 59]);

    let weekdays = |field: &str| {
        let crontab: Crontab = format!("* * * * {field}").parse().unwrap();
        (0..7).filter(|weekday| crontab.matches(0, 0, 1, 1, *weekday)).collect::<Vec<u8>>()
    };
    assert_eq!(weekdays("7"), [0]);
    assert_eq!(weekdays("5-1"), [0, 1, 5, 6]);
    assert_eq!(weekdays("6-3/2"), [1, 3, 6]);
}

#[test]
fn every_crontab_field_must_match() {
    let crontab: Crontab = "30\t 2 13 6 5".parse().unwrap();
    assert_eq!(crontab.as_str(), "30 2 13 6 5");
    assert!(crontab.is_simple());
    assert!(crontab.matches(30, 2, 13, 6, 5));
    for [m, h, d, mon, w] in
        [[31, 2, 13, 6, 5], [30, 3, 13, 6, 5], [30, 2, 14, 6, 5], [30, 2, 13, 7, 5], [30, 2, 13, 6, 4]]
    {
        assert!(!crontab.matches(m, h, d, mon, w));
    }
}

#[test]
fn invalid_crontabs_are_refused() {
    for text in [
        "* * * *",
        "60 * * * *",
        "* 24 * * *",
        "* * 0 * *",
        "* * * 13 *",
        "*/0 * * * *",
        "1, * * * *",
        "0 0 30 2 *",
    ] {
        assert!(text.parse::<Crontab>().is_err(), "{text}");
    }
    assert!("0 0 29 2 *".parse::<Crontab>().is_ok());
}
