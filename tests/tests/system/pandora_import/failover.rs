//! The import's part of the test of a node failure.

use crate::support::dev::DevCluster;
use elpis_node_api::Method;
use elpis_store::testdb::TestDb;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::runtime::Runtime;

const TIMEOUT: Duration = Duration::from_secs(60);
/// Makes every query for samples stall if it starts while `gate` has a row.
const GATE: &str = "
    USE pandora;
    UPDATE tagente SET nombre='moved';
    CREATE TABLE gate SELECT 1 AS is_closed;
    RENAME TABLE tagente_datos TO samples;
    CREATE VIEW tagente_datos AS SELECT * FROM samples WHERE SLEEP(100 * (SELECT COUNT(*) FROM gate))=0";

/// An import that has stored its objects, and waits for its samples.
pub(crate) struct StalledImport {
    source: TestDb,
    runtime: Runtime,
}

impl StalledImport {
    pub(crate) fn start(dev: &DevCluster, node: &str) -> StalledImport {
        let runtime = Runtime::new().unwrap();
        let source = runtime.block_on(TestDb::mariadb()).unwrap();
        let body = json!({ "from": runtime.block_on(super::serve(&source)), "password": "source-secret" });
        runtime.block_on(source.execute(GATE)).unwrap();
        let socket = dev.dir().join(node).join("run/api.sock");
        // The console that receives the request is almost always the one that claims it.
        dev.wait_until("the node has imported the modules", TIMEOUT, || {
            let call = |method, path, body| {
                runtime.block_on(elpis_node_api::request::<Value>(&socket, method, path, body)).unwrap()
            };
            let status = call(Method::GET, "/api/v1/import", None);
            assert!(status["state"] != "failed" && status["state"] != "finished", "{status}");
            if status["state"] != "running" {
                call(Method::POST, "/api/v1/import/pandora", Some(&body));
            } else if status["node"] != "" && status["node"] != node {
                dev.run(&["import", "cancel"]);
            }
            status["node"] == node && dev.count("SELECT COUNT(*) FROM timport_object WHERE kind='module'") > 0
        });
        StalledImport { source, runtime }
    }

    /// Lets the next attempt read the samples.
    pub(crate) fn open_gate(&self) {
        self.runtime.block_on(self.source.execute("DELETE FROM pandora.gate")).unwrap();
    }

    pub(crate) fn assert_finishes_without(dev: &DevCluster, victim: &str) {
        // This only shortens the wait for the claim to expire.
        dev.sql(&format!("UPDATE elpis.timport SET claimed_until=claimed_until-25 WHERE node='{victim}'"));
        dev.wait_for_json("another node has finished the import", TIMEOUT, &["import", "status"], |status| {
            status["state"] == "finished" && status["node"] != victim
        });
        let samples = "SELECT COUNT(*) FROM tagent a JOIN tagent_module m ON m.id_agent=a.id_agent \
            JOIN tagent_data d ON d.id_agent_module=m.id_agent_module WHERE a.name='moved'";
        assert_eq!(dev.count(samples), 1);
    }
}
