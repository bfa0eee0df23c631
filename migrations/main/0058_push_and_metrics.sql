-- Push and metrics checks. Every statement is idempotent.
INSERT IGNORE INTO ttype_module (id_type, name, category, description) VALUES
  (80, 'async_push_proc', 7, 'Calls of a job'),
  (81, 'remote_metrics_proc', 4, 'Prometheus exporter'),
  (82, 'exporter_data', 0, 'Series of a Prometheus exporter');

CREATE TABLE IF NOT EXISTS tpush_url (
  id_agent_module INT UNSIGNED NOT NULL,
  token_hash BINARY(32) NOT NULL,
  token VARCHAR(600) NOT NULL,
  PRIMARY KEY (id_agent_module),
  UNIQUE KEY token_hash (token_hash)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;
