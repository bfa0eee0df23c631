//! Runs the semantic test vectors in `tests/cases`.
#![allow(clippy::unwrap_used, clippy::expect_used)]

#[path = "vectors/run.rs"]
mod run;

#[test]
fn vectors() {
    let run::Tally { passed, failed, skipped } = run::run_all("tests/cases".as_ref());
    println!("{passed} passed, {} failed, {} skipped:\n{}", failed.len(), skipped.len(), skipped.join("\n"));
    assert!(failed.is_empty(), "{}", failed.join("\n"));
    assert!(passed > 150 && skipped.len() <= 5, "{passed} {skipped:#?}");
}

#[test]
fn a_vector_fails_if_one_of_its_inputs_is_not_applied() {
    let vector = |config: serde_json::Value| {
        let inputs = serde_json::json!({
            "config": config, "modules": [{"name": "m1", "type": "generic_data"}], "steps": [],
        });
        run::run(&serde_json::json!({"id": "x", "kind": "scenario", "inputs": inputs, "expected": {}}))
    };
    assert_eq!(vector(serde_json::json!({"unknown_interval": 3})), Ok(true));
    for config in [serde_json::json!({"unknown_updates": 1}), serde_json::json!({"unknown_interval": "soon"})]
    {
        assert!(vector(config).unwrap_err().contains("not applied: /config/unknown_"));
    }
}
