-- Which samples and events have been imported from Pandora FMS. Every statement is idempotent.

CREATE TABLE IF NOT EXISTS timport_module (
  id_agent_module INT UNSIGNED NOT NULL,
  spans TEXT NOT NULL,
  own_since BIGINT NULL,
  state_at BIGINT NOT NULL,
  PRIMARY KEY (id_agent_module)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS timport_event (
  first_id BIGINT NOT NULL,
  imported BIGINT UNSIGNED NOT NULL,
  validated BIGINT UNSIGNED NOT NULL,
  PRIMARY KEY (first_id)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;
