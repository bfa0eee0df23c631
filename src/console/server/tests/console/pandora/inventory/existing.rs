//! Importing into agents that Elpis already has.

use super::{Pandora, World, api, config, import, load, module, named};
use serde_json::json;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn local_predictions_stay_and_intervals_still_follow_the_agent() {
    let world = World::start().await;
    let local = json!({
        "version": 1,
        "agents": [{ "name": "a", "alias": "b", "modules": [{ "name": "Disk", "type": "generic_data" }] }],
        "predictions": [{ "name": "Full", "agent": "a", "source": "a/Disk", "limit": 80 }],
    });
    api(&world, "POST", "/config", local).await;
    let before = config(&world).await["predictions"][0].clone();
    let source = Pandora::new(&world).await;
    source
        .insert(
            "tagente",
            json!([{ "id_agente": 1, "nombre": "a", "intervalo": 300 }, { "id_agente": 2, "nombre": "b" }]),
        )
        .await;
    let prediction = |id: u8, agent: u8| {
        json!({ "id_agente_modulo": id, "id_agente": agent, "nombre": "FULL", "id_modulo": 5, "prediction_module": 1,
            "custom_integer_1": 1, "custom_string_1": "100", "custom_string_2": "estimation_calculation" })
    };
    let disk = json!({ "id_agente_modulo": 1, "id_agente": 1, "nombre": "Disk", "module_interval": 300 });
    source.insert("tagente_modulo", json!([disk, prediction(2, 1), prediction(3, 2)])).await;

    import(&world, &source).await.assert("module", 2, "different", "FULL (2)");
    let config = config(&world).await;
    assert_eq!(*named(&config["predictions"], "Full"), before);
    assert_eq!(named(&config["predictions"], "FULL (2)")["agent"], "a");
    assert_eq!(named(&config["predictions"], "FULL")["agent"], "b");
    let agent = load(&world, "a").await;
    assert!(!agent.overrides.is_pinned(module(&agent, "Disk").id, "interval"));
}
