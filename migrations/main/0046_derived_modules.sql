-- Services, synthetic modules and predictions. Every statement is idempotent.

CREATE TABLE IF NOT EXISTS tderived_module (
  id_agent_module INT UNSIGNED NOT NULL,
  definition MEDIUMTEXT NOT NULL,
  PRIMARY KEY (id_agent_module)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

-- Every change locks this row, so that two concurrent changes cannot form a cycle.
CREATE TABLE IF NOT EXISTS tderived_revision (
  id TINYINT UNSIGNED NOT NULL,
  revision BIGINT UNSIGNED NOT NULL,
  PRIMARY KEY (id)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;
