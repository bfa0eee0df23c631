//! The columns of thresholds and valid ranges, whose meaning depends on their order and on zeros.

use super::{Pandora, World, load, module, setting};
use serde_json::json;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bounds_and_patterns_keep_their_meaning() {
    let range = |min: i32, max: i32, inverse: u8, percentage: u8| json!({ "min_critical": min, "max_critical": max, "critical_inverse": inverse, "percentage_critical": percentage });
    let pattern = |text: &str, inverse: u8| json!({ "id_tipo_modulo": 3, "str_critical": text, "critical_inverse": inverse });
    let cases = [
        (range(5, 5, 1, 0), "critical", "none"),
        (range(90, 10, 0, 0), "critical", "90.."),
        (range(90, 0, 1, 0), "critical", "..90"),
        (range(0, 10, 0, 0), "critical", "0..10"),
        (range(0, 10, 1, 0), "critical", "!0..10"),
        (range(-5, 0, 0, 0), "critical", "-5..0"),
        (range(0, -5, 0, 0), "critical", "0.."),
        (range(-5, -9, 1, 0), "critical", "..-5"),
        (range(20, 20, 1, 1), "critical", "-20%+20%"),
        (range(20, 0, 0, 1), "critical", "-20%"),
        (range(0, 0, 0, 1), "critical", "none"),
        (pattern("", 1), "critical", "none"),
        (pattern("None", 0), "critical", "/None/"),
        (pattern("/var/", 1), "critical", "!//var//"),
        (pattern("^&#40;?!OK&#41;", 0), "critical", "^(?!OK)"),
        (json!({ "min": 5 }), "accept", "5.."),
        (json!({ "max": -5 }), "accept", "..-5"),
        (json!({ "min": -5 }), "accept", "-5..0"),
        (json!({ "min": 9, "max": 5 }), "accept", "none"),
        (json!({ "post_process": "0.000000000931323" }), "multiply_by", "0.000000000931323"),
    ];
    let world = World::start().await;
    let source = Pandora::new(&world).await;
    source.insert("tagente", json!([{ "id_agente": 1, "nombre": "a" }])).await;
    let rows = (1_u8..).zip(cases.clone()).map(|(id, (mut row, ..))| {
        row["id_agente_modulo"] = json!(id);
        row["id_agente"] = json!(1);
        row["nombre"] = json!(id.to_string());
        row
    });
    source.insert("tagente_modulo", rows.collect()).await;
    let (report, agent) = (source.import(&world).await, load(&world, "a").await);
    for (id, (row, name, expected)) in (1_u8..).zip(cases) {
        report.assert("module", id, "imported", "");
        assert_eq!(setting(module(&agent, &id.to_string()), name), expected, "{row}");
    }
}
