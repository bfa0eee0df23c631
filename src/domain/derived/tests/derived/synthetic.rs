//! Expressions.

use crate::{Site, parse};
use elpis_derived::{Kind, Selector};
use elpis_monitor::{ModuleId, Status};

#[test]
fn evaluates_expressions_or_gives_the_reason() {
    let mut site = Site::default();
    site.set(11, Status::Normal, Some(2.0));
    site.set(12, Status::Critical, Some(6.0));
    site.set(21, Status::Unknown, Some(1.0));
    site.set(22, Status::Normal, None);
    for (module, ids) in [("1*", &[11, 12, 100][..]), ("*1", &[11, 21]), ("x*", &[])] {
        let selector = Selector { agent: "a".into(), module: module.into(), groups: None };
        site.snapshot.matches.insert(selector, Ok(ids.iter().copied().map(ModuleId).collect()));
    }
    for (expression, expected) in [
        ("{a/11} + {a/12} * 10", Ok(62.0)),
        ("({a/11}+{a/12})*-1.5e+1", Ok(-120.0)),
        ("12 / {a/11} / 3 - 1 - 1", Ok(0.0)),
        ("SUM({a/1*} , 1) + avg({a/1*}) * max({a/11} * 2, 3) - min({a/1*})", Ok(23.0)),
        ("count({a/*1}) + count({a/x*})", Ok(1.0)),
        ("sum({a/*1})", Err("21 on a is unknown")),
        ("sum({a/x*})", Err("no enabled module matches")),
        ("0 * {a/22}", Err("22 on a has no numeric value")),
        ("{a/99}", Err("a/99 was deleted")),
        ("1 / ({a/11} - 2)", Err("division by zero")),
        ("1 / (1e308 * {a/12})", Err("too large")),
    ] {
        site.define(100, Kind::Synthetic, &[("expression", expression)]);
        let result = site.evaluate(100);
        assert_eq!(result.value, expected.ok(), "{expression}");
        assert!(result.note.contains(expected.err().unwrap_or_default()), "{expression}: {}", result.note);
    }
}

#[test]
fn explains_syntax_errors() {
    for (expression, error) in [
        ("", "expected a number"),
        ("1 2", "expected an operator (+, -, * or /) at \"2\""),
        ("(1", "`)` at the end"),
        ("{a/1", "`}` is missing"),
        ("1e999", "not a number"),
        ("sum({*})", "{*/*}"),
        ("sum({a/*} * 2)", "expected `,` or `)`"),
        (&"(".repeat(9000), "nested more than 64"),
    ] {
        let why = parse(Kind::Synthetic, &[("expression", expression)]).unwrap_err();
        assert!(why.starts_with("expression: ") && why.contains(error), "{why}");
    }
    let (_, names) = parse(Kind::Synthetic, &[("expression", "avg({a/x}}y} IN { Web })")]).unwrap();
    assert_eq!((names[0].text.as_str(), names[0].group.as_deref()), ("a/x}y", Some("Web")));
}

proptest::proptest! {
    #[test]
    fn no_text_causes_a_panic(text in "([-+*/(){}, 1e.é×]|sum|in){0,30}") {
        if let Err(why) = parse(Kind::Synthetic, &[("expression", &text)]) {
            proptest::prop_assert!(why.starts_with("expression: "));
        }
    }
}
