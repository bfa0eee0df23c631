use super::*;
use crate::parse_rules;
use std::fmt::Write as _;

const BEFORE: &str = r#"
# TYPE requests_total counter
requests_total{code="200",path="/"} 100
requests_total{code="200",path="/a"} 900
requests_total{code="500",path="/"} 10
idle_total 5
queries 7
# TYPE wait_seconds histogram
wait_seconds_bucket{le="0.1"} 10
wait_seconds_bucket{le="1"} 10
wait_seconds_bucket{le="+Inf"} 10
wait_seconds_sum 1
wait_seconds_count 10
"#;
const AFTER: &str = r#"
# TYPE requests_total counter
requests_total{code="200",path="/"} 160
requests_total{code="200",path="/a"} 20
requests_total{code="500",path="/"} 30
requests_total{code="500",path="/new"} 4
idle_total 5
queries 17
# TYPE wait_seconds histogram
wait_seconds_bucket{le="0.1"} 60
wait_seconds_bucket{le="1"} 100
wait_seconds_bucket{le="+Inf"} 110
wait_seconds_sum 31
wait_seconds_count 110
depth{state="ready"} 3
depth{state="dead"} 1.23456789e-12
free_bytes{disk="a"} 1
size_bytes{disk="a"} 3
size_bytes{disk="b"} 0
"#;

fn apply(
    response: &str,
    rules: &[Rule],
    previous: Option<(&Counters, f64)>,
    time: f64,
) -> Result<Scrape, String> {
    let selection = Selection { rules, template: None, filter: &Filter::default() };
    scrape(response, selection, previous, time, &AtomicBool::new(false))
}

/// Applies rules to two responses that are ten seconds apart.
fn describe(rules: &str, before: &str, after: &str) -> String {
    let rules = match parse_rules(rules) {
        Ok(rules) => rules,
        Err(why) => return why,
    };
    let first = apply(before, &rules, None, 990.0).unwrap();
    let second = apply(after, &rules, Some((&first.counters, 10.0)), 1000.0).unwrap();
    let series = second.series.iter().map(|Series { name, value, defaults, .. }| {
        format!(
            "{name} = {}{}",
            value.map_or("pending".to_owned(), |value| format!("{value:?}")),
            defaults.unit
        )
    });
    let gaps = second.gaps.iter().map(|(gap, text)| format!("{gap:?}: {text}"));
    series.chain(gaps).chain(second.hints.iter().cloned()).collect::<Vec<_>>().join("; ")
}

#[test]
fn evaluates_expressions() {
    for (rule, expected) in [
        (r#"depth{state="ready"}"#, r#"depth{state="ready"} = 3.0"#),
        ("depth{state!='ready',} as Dead-{state}", "Dead-dead = 1.23456789e-12"),
        ("depth{state=~'rea|dea.'} / 3 as {state}", "dead = 4.11523e-13"),
        ("depth{state!~'.*d',other=''} as Depth", r#"Depth{state="ready"} = 3.0"#),
        ("depth{state='ready'} as 'Ready jobs' unit jobs", "Ready jobs = 3.0jobs"),
        ("requests_total as {code}{path}", "200/ = 6.0/s; 200/a = 2.0/s; 500/ = 2.0/s; 500/new = pending/s"),
        ("sum by (code) (rate(requests_total[5m])) as {code}", "200 = 8.0/s; 500 = 2.0/s"),
        ("avg(requests_total) without (path) as {code}", "200 = 4.0/s; 500 = 2.0/s"),
        ("count(requests_total)", "count(requests_total) = 4.0"),
        ("max(size_bytes) - min(size_bytes)*2+1e-1 as x", "x = 3.1"),
        ("100 * sum(requests_total{code='500'}) / sum(requests_total) as Errors unit %", "Errors = 20.0%"),
        ("100 * (1 - free_bytes / (size_bytes > 0)) as {disk}", "a = 66.6667"),
        ("depth{state='ready'} / on() free_bytes as x", "x = 3.0"),
        ("0 < size_bytes as {disk}\n-free_bytes as x{disk}", "a = 3.0; xa = -1.0"),
        ("queries\nrate(queries) as x", "queries = 17.0; x = 1.0/s"),
        ("time() - last_over_time(idle_total[1m]) as x", "x = 995.0"),
        ("idle_total / idle_total as x", "x = NaN"),
        ("wait_seconds_sum / wait_seconds_count as x", "x = 0.3"),
        ("histogram_quantile(0.25, wait_seconds_bucket) as x", "x = 0.05s"),
        ("histogram_quantile(0.7, sum by (le) (wait_seconds_bucket)) as x", "x = 0.55s"),
        ("histogram_quantile(0.99, wait_seconds_bucket) as x", "x = 1.0s"),
        ("depth * on() group_left(disk) free_bytes > 1 as {state}{disk}", "readya = 3.0"),
        ("label_replace(depth, 'a', '$1', 'state', 'r(..).*') > 1 as {a}{state}", "eaready = 3.0"),
        ("label_replace(depth, 'state', '$1', 'state', 'd(.*)') * 0 as {state}", "ead = 0.0; ready = 0.0"),
        ("size_bytes unless free_bytes as {disk}", "b = 0.0B"),
        ("queries unless on() missing > 0 as x\nqueries unless on() depth as y", "x = 17.0"),
        ("count(depth > 1) as x\ncount(-1 > depth) as y", "x = 1.0; y = 0.0"),
        ("count(requests_total > 3) as x", "x = 1.0"),
        ("count(size_bytes > free_bytes) as x\ncount(size_bytes < free_bytes) as y", "x = 1.0; y = 0.0"),
        ("count by (state) (depth > on() group_left(disk) free_bytes) as {state}", "dead = 0.0; ready = 1.0"),
        ("count by (state) (depth > 1) as {state}", "dead = 0.0; ready = 1.0"),
        ("count by (state) (depth > 1) as {state} short-lived", "ready = 1.0"),
        ("count(count by (state) (depth > 1)) as x", "x = 1.0"),
        ("100 * count by (state) (depth > 1) as {state}", "dead = 0.0; ready = 100.0"),
        ("count by (state) (depth > 1) < 1 as {state}", "dead = 0.0"),
        ("min(count by (state) (depth > 1)) as x\navg(depth > 1) as y", "x = 0.0; y = 3.0"),
        ("sum(depth / count by (state) (depth > 1)) as x", "x = 3.0"),
        ("depth unless count by (state) (depth > 1) as {state}", "dead = 1.23457e-12"),
        ("queries * on() (depth > 1) as x\n(depth > 1) * on() queries as y", "x = 51.0; y = 51.0"),
        ("(queries > 1) * on() group_left(state) (depth > 1) as {state}", "ready = 51.0"),
        ("label_replace(depth > 1, 'state', '$1', 'state', '.(e).*') as {state}", "e = 3.0"),
        ("last_over_time(requests_total) as {code}{path} distinct code", "200/ = 160.0; 500/ = 30.0"),
        ("depth > 1 as {state} unmonitored 'it is busy'", "not monitored: ready, because it is busy"),
        ("# A comment\nmissing as x\nqueries as x\nfree_bytes{disk='a'} as X", "x = 17.0"),
    ] {
        assert_eq!(describe(rule, BEFORE, AFTER), expected, "{rule}");
    }
    assert_eq!(describe("histogram_quantile(0.5, wait_seconds_bucket) as x", AFTER, AFTER), "x = NaNs");
    assert_eq!(describe("histogram_quantile(0.5, wait_seconds_bucket) as x", "", AFTER), "x = pendings");
}

#[test]
fn explains_a_rule_that_is_invalid_or_fails() {
    for (rule, expected) in [
        ("depth{state=ready}", "expected a value in quotes at `ready}`"),
        ("depth{state='ready'", "`}` is missing at the end"),
        ("a\ndepth or b", "rule 2: expected an operator, as, unit"),
        ("topk(3, depth)", "the function topk is not supported"),
        ("a * on(b) group_right c", "group_right is not supported"),
        ("label_replace(a, 'b', 'x$1', 'c', '(.*)')", "only the replacement $1"),
        ("label_replace(depth, 'state', '$1', 'state', '.(e).*')", "get the same labels"),
        ("free_bytes * on() group_left depth", "aggregate them first"),
        ("depth{state=~'('}", "the pattern of state is invalid"),
        ("histogram_quantile(95, a)", "between 0 and 1"),
        ("1 + 2", "needs a metric's name"),
        ("a unit", "unit needs a value"),
        ("a as b as c", "as appears twice"),
        (&"(".repeat(7_000), "simplify it"),
        (&"a+".repeat(3_000), "simplify it"),
        (
            "histogram_quantile(0.5, depth)\nqueries",
            "queries = 17.0; Discarded: histogram_quantile(0.5, depth): histogram",
        ),
        ("histogram_quantile(0.5, wait_seconds_bucket{le!='+Inf'})", "needs the bucket le=\"+Inf\""),
        ("depth / on() free_bytes", "aggregate them first"),
        ("requests_total as {code}", "several series are named \"500\""),
    ] {
        let actual = describe(rule, BEFORE, AFTER);
        assert!(actual.contains(expected), "{expected}: {actual}");
    }
}

#[test]
fn limits_the_values_and_keeps_long_names_distinct() {
    let mut response = String::new();
    for number in 0..510 {
        writeln!(response, "a{{b=\"\\n{}{number}\"}} 1", "x".repeat(200)).unwrap();
    }
    let rules = parse_rules("a").unwrap();
    let Scrape { series, gaps, extent, .. } = apply(&response, &rules, None, 0.0).unwrap();
    assert_eq!(series.len(), MAX_VALUES);
    assert_eq!(series[0].name, format!("a{{b=\" {}… bfe4691b", "x".repeat(144)));
    assert!(
        matches!(&gaps[..], [(Gap::Limit, one)] if one.starts_with("10 series are not stored")),
        "{gaps:?}"
    );
    assert_eq!(extent, Extent::Truncated);
}

#[test]
fn names_what_was_asked_for_and_is_missing() {
    const NOTHING: &str = "; correct the rule, or mark it as optional";
    for (rules, expected) in [
        ("dept", format!("NoSeries: the response has nothing for dept{NOTHING}")),
        (
            "queries\ndept as Depth",
            format!("queries = 17.0; NoSeries: the response has nothing for Depth (dept){NOTHING}"),
        ),
        ("dept > 5", format!("NoSeries: the response has nothing for dept > 5{NOTHING}")),
        (
            "free_bytes / queries",
            format!("NoSeries: the response has nothing for free_bytes / queries{NOTHING}"),
        ),
        ("depth > 5\nsum by (state) (depth == 0)\ndept optional\njob short-lived unit s", String::new()),
        (
            "dept as Depth hint 'it needs version 2'",
            "not monitored: Depth, because it needs version 2".to_owned(),
        ),
        ("size_bytes{disk='b'} as Up gate\ndept", "Up = 0.0B".to_owned()),
    ] {
        assert_eq!(describe(rules, BEFORE, AFTER), expected, "{rules}");
    }
    let twice = describe("min(ok) as a\nmax(ok) as b", "", "ok{m=\"x\"} 0\nok{m=\"x\"} 1");
    assert!(
        twice.contains("Discarded: ok has several series") && twice.matches("Discarded").count() == 1,
        "{twice}"
    );
}

#[test]
fn a_rule_without_any_defined_value_is_a_gap_unless_nothing_has_happened() {
    let response = "heat{a=\"1\"} NaN\nheat{a=\"2\"} 5\nlimit 0\nused 1\ncalls_total 7\nbad_total NaN\n\
                    wait{quantile=\"0.5\"} NaN\n";
    for (rule, is_gap) in [
        ("heat{a='1'}", true),
        ("used / limit", true),
        ("bad_total", true),
        ("heat", false),
        ("heat{a='1'} optional", false),
        ("calls_total / calls_total", false),
        ("wait", false),
    ] {
        let text = describe(&format!("{rule} as X"), response, response);
        assert_eq!(text.contains("NoSeries: the value of X is NaN or infinite"), is_gap, "{rule}: {text}");
    }
}

#[test]
fn counts_the_members_whose_loss_could_improve_an_aggregate() {
    let response = format!("{AFTER}heat{{a=\"1\"}} NaN\nheat{{a=\"2\"}} 5\n");
    let first = |rules: &[Rule]| apply(BEFORE, rules, None, 0.0).unwrap().counters;
    for (rule, expected) in [
        ("max(depth)", 2),
        ("100 * sum(depth) / avg(size_bytes)", 4),
        ("min(max by (state) (depth))", 2),
        ("max(heat)", 1),
        ("max(requests_total)", 3),
        ("sum(requests_total)", 3),
        ("sum(requests_total) / sum(depth)", 5),
        ("histogram_quantile(0.5, sum by (le) (wait_seconds_bucket))", 1),
        ("count(depth)", 0),
        ("count(depth > 1)", 2),
        ("count(size_bytes > free_bytes)", 1),
        ("count(depth > on() group_left(disk) free_bytes)", 2),
        ("count(size_bytes > (free_bytes > 0))", 1),
        ("count by (code) (requests_total > 3)", 2),
        ("100 * count(heat > 9)", 1),
        ("count(depth > 1 < 5)", 2),
        ("queries", 0),
        ("max(depth) short-lived", 0),
        ("max(depth) changing", 0),
        ("max(depth > 1)", 2),
        ("max(depth / (depth > 1))", 1),
    ] {
        let rules = parse_rules(rule).unwrap();
        let Scrape { series, .. } = apply(&response, &rules, Some((&first(&rules), 10.0)), 10.0).unwrap();
        assert_eq!(series[0].traits.members, expected, "{rule}");
        let sums_rates = rule.starts_with("sum(requests_total)") || rule.starts_with("histogram");
        assert_eq!(series[0].traits.has_lazy_members, sums_rates, "{rule}");
    }
}

#[test]
fn an_unmet_series_is_reported_unless_its_module_has_another_value() {
    let response = format!("{AFTER}heat NaN\n");
    for (rules, expected) in [
        ("depth > 1 as {state}", &["dead"][..]),
        ("size_bytes unless free_bytes as {disk}", &["a"]),
        ("sum(depth > 5) as x", &["x"]),
        ("sum(depth > 5) as x\nqueries as X", &[]),
        ("depth > 1 as {state} short-lived", &["dead"]),
        ("count by (state) (depth > 1) as {state} short-lived", &[]),
        ("depth / (depth > 1) as {state}", &[]),
        ("(depth > 0) / (depth > 1) as {state}", &[]),
        ("(depth > 1) / (depth > 1) as {state}", &["dead"]),
        ("heat > 1", &[]),
    ] {
        let Scrape { unmet, .. } = apply(&response, &parse_rules(rules).unwrap(), None, 0.0).unwrap();
        assert_eq!(unmet.iter().map(|one| one.name.as_str()).collect::<Vec<_>>(), expected, "{rules}");
    }
}

#[test]
fn many_unmet_series_take_turns_and_those_with_a_recent_match_need_none() {
    let rules = parse_rules("m == 0 as {a}").unwrap();
    let response = |failing| {
        (0..250).fold(String::new(), |text, n| text + &format!("m{{a=\"{n}\"}} {}\n", u8::from(n != failing)))
    };
    let (mut last, mut seen) = (apply(&response(7), &rules, None, 0.0).unwrap(), HashSet::new());
    for _ in 0..3 {
        last = apply(&response(-1), &rules, Some((&last.counters, 10.0)), 0.0).unwrap();
        assert!(last.unmet.len() <= 101 && last.unmet.iter().any(|one| one.name == "7"));
        seen.extend(last.unmet.iter().map(|one| one.name.clone()));
    }
    assert_eq!(seen.len(), 250);
}

#[test]
fn a_count_with_many_groups_has_only_those_with_a_recent_match() {
    let rules = parse_rules("count by (a) (m == 0)").unwrap();
    let response = |groups: u32, first: u32| {
        (0..groups).fold(String::new(), |text, n| text + &format!("m{{a=\"{n}\"}} {}\n", first + n))
    };
    assert_eq!(apply(&response(100, 0), &rules, None, 0.0).unwrap().series.len(), 100);
    let mut last = apply(&response(101, 0), &rules, None, 0.0).unwrap();
    let [Series { traits, .. }] = &last.series[..] else { panic!("{:?}", last.series) };
    assert_eq!((traits.is_short_lived, traits.members), (false, 1));
    for scrapes in 1..=31 {
        last = apply(&response(101, 1), &rules, Some((&last.counters, 10.0)), 0.0).unwrap();
        let values: Vec<_> = last.series.iter().map(|one| one.value).collect();
        assert_eq!(values, Vec::from_iter((scrapes <= 30).then_some(Some(0.0))), "{scrapes}");
        assert_eq!(last.extent, Extent::Complete);
    }
}

#[test]
fn a_short_lived_count_is_0_after_its_last_match() {
    let rules = parse_rules("count by (a) (up == 1) short-lived").unwrap();
    let first = apply("up{a=\"x\"} 1\nup{a=\"y\"} 0\n", &rules, None, 0.0).unwrap();
    let next = apply("up{a=\"x\"} 0\nup{a=\"y\"} 0\n", &rules, Some((&first.counters, 10.0)), 0.0).unwrap();
    let values = |scrape: &Scrape| Vec::from_iter(scrape.series.iter().map(|one| one.value));
    assert_eq!([values(&first), values(&next)], [[Some(1.0)], [Some(0.0)]]);
    assert!(next.unmet.is_empty());
}

#[test]
fn an_error_text_is_not_an_unselected_metric() {
    let rules = parse_rules("depth").unwrap();
    let error = apply("Service unavailable\n", &rules, None, 0.0).err().unwrap();
    assert!(error.contains("line 1 is not in the Prometheus text format"), "{error}");
}

#[test]
fn an_invalid_line_warns_only_if_a_rule_selects_its_metric() {
    let response = "a 1\nb{c=\"1\"} 1,5\nb{c=\"2\"} 2\nd.e 3\n";
    let other = "invalid lines that no rule selects are skipped: 1, first line 4";
    assert!(describe("a", "", response).starts_with(&format!("a = 1.0; {other}")));
    for (rule, line) in [("b as b{c}", 2), ("d_e optional", 4)] {
        let text = describe(&format!("a\n{rule}"), "", response);
        let gap = format!("Discarded: invalid lines of selected metrics are skipped: 1, first line {line}");
        assert!(text.starts_with("a = 1.0") && text.contains(&gap), "{text}");
    }
}

#[test]
fn every_kind_of_work_is_limited_and_earlier_rules_keep_their_values() {
    let response = |series: usize, labels: &str| {
        (0..series)
            .fold("up 1\n".to_owned(), |text, number| text + &format!("m{{{labels}z=\"{number}\"}} 1\n"))
    };
    let many_labels = (0..1_990).fold(String::new(), |text, number| text + &format!("l{number}=\"v\","));
    let long_label = format!("a=\"{}\",", "v".repeat(16_000));
    let sum = format!("sum(m{})", "+m".repeat(37));
    for (kind, response, rule) in [
        ("labels", response(100, &many_labels), sum.clone()),
        ("bytes", response(600, &long_label), sum.clone()),
        ("series", response(40_000, ""), sum),
        ("matchers", response(40_000, ""), format!("m{{{}z=''}}", "a='',".repeat(50))),
        ("patterns", response(600, &long_label), "m{a=~'.*x'}".to_owned()),
        ("names", response(600, &long_label), format!("m as {}", "{a}".repeat(50))),
    ] {
        let rules = parse_rules(&format!("up\n{}up as last", format!("{rule}\n").repeat(19))).unwrap();
        let Scrape { series, gaps, extent, .. } = apply(&response, &rules, None, 0.0).unwrap();
        assert!(matches!(&gaps[0], (Gap::Limit, text) if text.contains("too much work")), "{kind}: {gaps:?}");
        assert!(series[0].name == "up" && series.iter().all(|one| one.name != "last"), "{kind}");
        assert_eq!(extent, Extent::Partial, "{kind}");
    }
    let ordinary = parse_rules("sum(m{z=~'5.*'}) / sum(m)\nmax by (a) (m)\ncount(m > 0)").unwrap();
    assert_eq!(apply(&response(49_000, "a=\"b\",c=\"d\",e=\"f\","), &ordinary, None, 0.0).unwrap().gaps, []);
}

#[test]
fn a_stopped_scrape_has_no_result() {
    let rules = parse_rules("depth").unwrap();
    let selection = Selection { rules: &rules, template: None, filter: &Filter::default() };
    assert!(scrape(AFTER, selection, None, 0.0, &AtomicBool::new(true)).is_err());
}
