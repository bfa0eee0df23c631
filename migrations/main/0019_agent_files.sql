-- Files that agents fetch and upload. Every statement is idempotent.

CREATE TABLE IF NOT EXISTS tagent_file (
  name VARCHAR(240) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  agent_name VARCHAR(255) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL DEFAULT '',
  sha256 CHAR(64) NOT NULL,
  size INT UNSIGNED NOT NULL,
  required_files MEDIUMTEXT NOT NULL,
  content MEDIUMBLOB NOT NULL,
  PRIMARY KEY (name),
  KEY agent (agent_name)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tagent_upload (
  agent_name VARCHAR(255) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  sha256 CHAR(64) NOT NULL,
  size INT UNSIGNED NOT NULL,
  source VARCHAR(255) NOT NULL DEFAULT '',
  utimestamp BIGINT NOT NULL,
  content MEDIUMBLOB NOT NULL,
  PRIMARY KEY (agent_name)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tsync_file (
  id_remote INT UNSIGNED NOT NULL,
  name VARCHAR(240) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  sha256 CHAR(64) NOT NULL,
  PRIMARY KEY (id_remote, name)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tsync_route (
  id_remote INT UNSIGNED NOT NULL,
  agent_name VARCHAR(255) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  utimestamp BIGINT NOT NULL,
  PRIMARY KEY (id_remote, agent_name)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;
