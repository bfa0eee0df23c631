-- Templates, and the policies that apply them to agents. Every statement is idempotent.
CREATE TABLE IF NOT EXISTS tpolicy_template (
  id INT UNSIGNED NOT NULL AUTO_INCREMENT,
  name VARCHAR(100) NOT NULL,
  id_group INT UNSIGNED NOT NULL DEFAULT 0,
  source MEDIUMTEXT NOT NULL,
  utimestamp BIGINT NOT NULL,
  PRIMARY KEY (id),
  UNIQUE KEY name (name)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tpolicy (
  id INT UNSIGNED NOT NULL AUTO_INCREMENT,
  name VARCHAR(100) NULL,
  id_group INT UNSIGNED NOT NULL DEFAULT 0,
  definition MEDIUMTEXT NOT NULL,
  rules MEDIUMTEXT NOT NULL,
  revision BIGINT UNSIGNED NOT NULL DEFAULT 0,
  applied_revision BIGINT UNSIGNED NOT NULL DEFAULT 0,
  applied BIGINT NOT NULL DEFAULT 0,
  error VARCHAR(1000) NOT NULL DEFAULT '',
  PRIMARY KEY (id),
  UNIQUE KEY name (name)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tpolicy_member (
  id_policy INT UNSIGNED NOT NULL,
  id_agent INT UNSIGNED NOT NULL,
  settings MEDIUMTEXT NOT NULL,
  PRIMARY KEY (id_policy, id_agent),
  KEY id_agent (id_agent)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tpolicy_agent (
  id_agent INT UNSIGNED NOT NULL,
  id_policy INT UNSIGNED NOT NULL,
  PRIMARY KEY (id_agent, id_policy),
  KEY id_policy (id_policy)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tpolicy_item (
  id_agent INT UNSIGNED NOT NULL,
  position INT UNSIGNED NOT NULL,
  id_policy INT UNSIGNED NOT NULL,
  id_agent_module INT UNSIGNED NOT NULL DEFAULT 0,
  state VARCHAR(16) NOT NULL,
  is_overridden TINYINT UNSIGNED NOT NULL DEFAULT 0,
  item MEDIUMTEXT NOT NULL,
  PRIMARY KEY (id_agent, position),
  KEY policy_state (id_policy, state, is_overridden)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tpolicy_walk (
  id_agent INT UNSIGNED NOT NULL,
  walk_key BIGINT UNSIGNED NOT NULL,
  table_rows MEDIUMTEXT NOT NULL,
  error VARCHAR(1000) NOT NULL DEFAULT '',
  PRIMARY KEY (id_agent, walk_key)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tpolicy_revision (
  id TINYINT UNSIGNED NOT NULL,
  revision BIGINT UNSIGNED NOT NULL,
  PRIMARY KEY (id)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

INSERT INTO tpolicy_revision (id, revision) VALUES (1, 0) ON DUPLICATE KEY UPDATE id=id;
