-- Agents that wait for approval, and the address changes, logs and inventory that reports carry. Every statement is
-- idempotent.

-- state: 0 = pending, 1 = approved, 2 = rejected. id_group: the group chosen on approval; 0 = as reported.
CREATE TABLE IF NOT EXISTS tagent_pending (
  name VARCHAR(255) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  shard SMALLINT UNSIGNED NOT NULL,
  state TINYINT UNSIGNED NOT NULL DEFAULT 0,
  id_group INT UNSIGNED NOT NULL DEFAULT 0,
  first_seen BIGINT NOT NULL,
  last_seen BIGINT NOT NULL,
  alias VARCHAR(255) NOT NULL DEFAULT '',
  address VARCHAR(255) NOT NULL DEFAULT '',
  group_name VARCHAR(100) NOT NULL DEFAULT '',
  os VARCHAR(255) NOT NULL DEFAULT '',
  agent_version VARCHAR(255) NOT NULL DEFAULT '',
  PRIMARY KEY (name)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS treport_held (
  id BIGINT UNSIGNED NOT NULL AUTO_INCREMENT,
  agent_name VARCHAR(255) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  report_key BINARY(32) NOT NULL,
  file_name VARCHAR(255) NOT NULL,
  received_ms BIGINT NOT NULL,
  size INT UNSIGNED NOT NULL,
  content MEDIUMBLOB NOT NULL,
  PRIMARY KEY (id),
  KEY agent (agent_name, size)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

-- The groups that require their password in every report.
CREATE TABLE IF NOT EXISTS tgroup_password_required (
  id_group INT UNSIGNED NOT NULL,
  PRIMARY KEY (id_group)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tagent_address_change (
  id BIGINT UNSIGNED NOT NULL AUTO_INCREMENT,
  id_agent INT UNSIGNED NOT NULL,
  utimestamp BIGINT NOT NULL,
  old_address VARCHAR(255) NOT NULL,
  new_address VARCHAR(255) NOT NULL,
  PRIMARY KEY (id),
  KEY agent (id_agent, id)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tagent_log (
  id BIGINT UNSIGNED NOT NULL AUTO_INCREMENT,
  id_agent INT UNSIGNED NOT NULL,
  utimestamp BIGINT NOT NULL,
  source VARCHAR(100) NOT NULL,
  line TEXT NOT NULL,
  PRIMARY KEY (id),
  KEY agent (id_agent, id),
  KEY utimestamp (utimestamp)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

-- data: one item per line, with columns separated by semicolons.
CREATE TABLE IF NOT EXISTS tagent_inventory (
  id_agent INT UNSIGNED NOT NULL,
  name VARCHAR(100) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  utimestamp BIGINT NOT NULL,
  data MEDIUMTEXT NOT NULL,
  PRIMARY KEY (id_agent, name)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;
