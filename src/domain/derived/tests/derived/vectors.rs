//! The semantic test vectors in `tests/cases`.

use crate::{Site, predict, prediction};
use elpis_derived::{Kind, NEVER_DAYS, Trend, Window};
use elpis_monitor::Status;
use serde_json::Value;

fn cases(file: &str, count: usize) -> Vec<Value> {
    let text = std::fs::read_to_string(format!("tests/cases/{file}.json")).unwrap();
    let cases = serde_json::from_str::<Value>(&text).unwrap()["cases"].as_array().unwrap().clone();
    assert_eq!(cases.len(), count);
    cases
}

fn status(number: &Value) -> Status {
    Status::from_number(number.as_u64().unwrap() as u8).unwrap()
}

#[test]
fn services() {
    for case in cases("service", 2) {
        let (mut site, inputs, mut members) = (Site::default(), &case["inputs"], String::new());
        for (id, element) in (1..).zip(inputs["elements"].as_array().unwrap()) {
            site.set(id, status(&element["status"]), None);
            let [ok, warning, critical, unknown] =
                ["ok", "warning", "critical", "unknown"].map(|name| &element[format!("weight_{name}")]);
            members +=
                &format!("a/{id} | normal={ok} warning={warning} critical={critical} unknown={unknown}\n");
        }
        let [warning, critical] = ["warning", "critical"].map(|level| inputs[level].to_string());
        site.define(
            100,
            Kind::Service,
            &[("members", &members), ("warning_at", &warning), ("critical_at", &critical)],
        );
        let (result, expected) = (site.evaluate(100), &case["expected"]);
        assert_eq!(
            (result.value, result.status),
            (expected["value"].as_f64(), Some(status(&expected["status"]))),
            "{case}"
        );
    }
}

#[test]
fn synthetic_modules() {
    for case in cases("synthetic", 4) {
        let (mut site, mut operations) = (Site::default(), String::new());
        for (id, operation) in (1..).zip(case["inputs"]["operations"].as_array().unwrap()) {
            site.set(id, Status::Normal, operation["source_data"].as_f64());
            let operand = operation.get("fixed_value").map_or(format!("a/{id}"), Value::to_string);
            operations += &format!("{} {operand}\n", operation["operation"].as_str().unwrap());
        }
        site.define(100, Kind::Synthetic, &[("operations", &operations)]);
        let result = site.evaluate(100);
        assert_eq!(result.value, case["expected"]["value"].as_f64(), "{case}");
        assert_eq!(result.note.contains("division by zero"), case["expected"]["result"] == "error", "{case}");
    }
}

#[test]
fn predictions() {
    for case in cases("prediction", 3) {
        let (inputs, expected) = (&case["inputs"], &case["expected"]);
        let [now, period_s, interval_s] =
            ["now", "period", "interval"].map(|key| inputs[key].as_i64().unwrap());
        let samples: Vec<(i64, f64)> = serde_json::from_value(inputs["points"].clone()).unwrap();
        let (setting, value, wanted) = match inputs.get("ahead") {
            Some(ahead) => ("ahead", ahead, expected["value_in"].as_f64().unwrap()),
            // The vectors' -1 for "never" would cross a threshold for few days.
            None if expected["days_to"] == -1 => ("limit", &inputs["target"], NEVER_DAYS),
            None => ("limit", &inputs["target"], expected["days_to"].as_f64().unwrap()),
        };
        let formula = prediction(&[(setting, &value.to_string()), ("period", &period_s.to_string())]);
        let result = predict(formula, interval_s as u32, now, &samples);
        assert!((result.value.unwrap() - wanted).abs() < 1e-6, "{}: {result:?}", case["id"]);
        if let Some(slope) = expected["slope"].as_f64() {
            let trend = Trend::fit(
                &Window { range: (now - period_s, now), samples },
                interval_s as u32,
                period_s as u32,
            );
            assert!((trend.unwrap().slope - slope).abs() < 1e-12);
        }
    }
}
