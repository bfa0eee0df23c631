-- The collection points from which the sync server fetches reports. Every statement is repeatable.

CREATE TABLE IF NOT EXISTS tsync_remote (
  id INT UNSIGNED NOT NULL AUTO_INCREMENT,
  name VARCHAR(100) NOT NULL,
  address VARCHAR(255) NOT NULL DEFAULT '',
  port SMALLINT UNSIGNED NOT NULL DEFAULT 41121,
  password VARCHAR(200) NOT NULL DEFAULT '',
  tls TINYINT UNSIGNED NOT NULL DEFAULT 0,
  ca TEXT NOT NULL DEFAULT '',
  cert TEXT NOT NULL DEFAULT '',
  private_key TEXT NOT NULL DEFAULT '',
  server_name VARCHAR(255) NOT NULL DEFAULT '',
  poll_interval INT UNSIGNED NOT NULL DEFAULT 10,
  retries INT UNSIGNED NOT NULL DEFAULT 3,
  timeout INT UNSIGNED NOT NULL DEFAULT 10,
  disabled TINYINT UNSIGNED NOT NULL DEFAULT 0,
  PRIMARY KEY (id),
  UNIQUE KEY name (name)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tsync_state (
  id_remote INT UNSIGNED NOT NULL,
  cluster VARCHAR(64) NOT NULL DEFAULT '',
  failing TINYINT UNSIGNED NOT NULL DEFAULT 0,
  status TEXT NOT NULL DEFAULT '',
  PRIMARY KEY (id_remote)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tsync_agent (
  agent_name VARCHAR(255) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  id_remote INT UNSIGNED NOT NULL,
  utimestamp BIGINT NOT NULL,
  PRIMARY KEY (agent_name),
  KEY remote (id_remote)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;
