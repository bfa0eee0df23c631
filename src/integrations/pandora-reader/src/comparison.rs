//! What the source currently sees, for comparing it with Elpis.

use crate::{ReadError, Reader};
use elpis_pandora::Row;

impl Reader {
    /// Reads a page of modules with their states.
    pub async fn module_states(&mut self, after_id: i64, limit: usize) -> Result<Vec<Row>, ReadError> {
        let columns = "m.id_agente_modulo, m.id_agente, m.disabled, a.disabled AS agent_disabled, \
            LEFT(e.datos, 1000) AS datos, e.estado, e.utimestamp, e.current_interval";
        let clauses = format!(
            "m STRAIGHT_JOIN tagente a ON a.id_agente = m.id_agente \
             LEFT JOIN tagente_estado e ON e.id_agente_modulo = m.id_agente_modulo \
             WHERE m.delete_pending = 0 AND m.id_agente_modulo > {after_id} ORDER BY m.id_agente_modulo LIMIT {limit}"
        );
        self.select("tagente_modulo", columns, &clauses).await
    }

    /// Reads the events of the module alerts that fired from one time to another, newest first.
    pub async fn fired_alerts(&mut self, from: i64, to: i64, limit: usize) -> Result<Vec<Row>, ReadError> {
        let columns = "e.id_agente, e.id_agentmodule, e.id_alert_am, e.utimestamp, t.name AS template, \
            m.nombre AS module, a.nombre AS agent";
        let clauses = format!(
            "e LEFT JOIN talert_template_modules w ON w.id = e.id_alert_am \
             LEFT JOIN talert_templates t ON t.id = w.id_alert_template \
             LEFT JOIN tagente_modulo m ON m.id_agente_modulo = e.id_agentmodule \
             LEFT JOIN tagente a ON a.id_agente = e.id_agente WHERE e.event_type = 'alert_fired' \
             AND e.id_agentmodule <> 0 AND e.utimestamp BETWEEN {from} AND {to} ORDER BY e.utimestamp DESC LIMIT {limit}"
        );
        self.select("tevento", columns, &clauses).await
    }
}
