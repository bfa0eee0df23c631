use super::*;

static UTC: TimeZone = TimeZone::UTC;

fn flat(from: i64, to: i64, value: f64) -> Point {
    Point { from, to, min: value, mean: value, max: value }
}

fn line(class: &str, points: Vec<Point>) -> Series {
    Series { class: class.to_owned(), points, ..Series::default() }
}

fn chart<'a>(lines: &'a [Series], marks: &'a [Marker]) -> Chart<'a> {
    Chart {
        lines,
        span: (0, 3600),
        unknown: &[(0, 10)],
        warning: Some((1.0, f64::INFINITY)),
        critical: None,
        zone: &UTC,
        unit: AxisUnit::Number(String::new()),
        right_unit: None,
        first_value_at: None,
        is_small: false,
        p95: Some(2.0),
        is_p95_estimated: false,
        marks,
        title: "<t>\u{1}",
    }
}

#[test]
fn extreme_values_produce_bounded_svg() {
    for value in [0.0, 1e-300, -5.0, 1e300, f64::MAX, 0.1 + 0.2] {
        let lines = [line("", vec![flat(10, 20, value), flat(20, 3600, -value)]), line("before", Vec::new())];
        let svg = chart(&lines, &[]).draw().into_string();
        assert!(svg.len() < 60_000 && svg.contains("&lt;t&gt;"), "{value}: {}", svg.len());
        assert!(!svg.contains("NaN") && !svg.contains("inf"), "{value}: {svg}");
    }
    assert!(!chart(&[], &[]).draw().into_string().contains("NaN"));
}

#[test]
fn steps_align_with_sample_times() {
    let mut one = line("", vec![flat(900, 1800, 0.0), flat(1800, 3600, 100.0)]);
    one.last = Some(0.0);
    let svg = chart(&[one], &[]).draw().into_string();
    // Low from one quarter to the middle, then high, and low again at the very end.
    let curve = svg.split("class=\"curve \" points=\"").nth(1).unwrap().split('"').next().unwrap();
    let ends: Vec<&str> = curve.split(' ').map(|point| point.split(',').next().unwrap()).collect();
    assert_eq!(ends, ["250", "500", "500", "1000", "1000"]);
}

#[test]
fn svg_file_is_standalone_and_escaped() {
    elpis_console_assets::install_from("../../..".as_ref()).unwrap();
    let mark = Marker { at: 60, class: "critical", is_alert: true, text: "a & b <\u{2}script>".into() };
    let lines = [line("", vec![flat(0, 3600, 5.0)])];
    let marks = [mark];
    let file = chart(&lines, &marks).to_svg_file(&[("with-1".into(), "x < y".into())]);
    assert!(file.starts_with("<svg xmlns=\"http://www.w3.org/2000/svg\""));
    for part in ["a &amp; b &lt;script&gt;", "x &lt; y", ".with-1", "<title>", ALERT_MARKER] {
        assert!(file.contains(part), "{part} not found in {file}");
    }
    assert!(!file.chars().any(char::is_control));
}
