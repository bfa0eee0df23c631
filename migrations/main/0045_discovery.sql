-- Discovery tasks and the hosts that they found. Every statement is idempotent.
CREATE TABLE IF NOT EXISTS tdiscovery_task (
  id_task INT UNSIGNED NOT NULL AUTO_INCREMENT,
  name VARCHAR(100) NOT NULL,
  id_group INT UNSIGNED NOT NULL,
  settings TEXT NOT NULL,
  address_count INT UNSIGNED NOT NULL,
  scan_interval INT UNSIGNED NOT NULL,
  next_scan BIGINT NOT NULL,
  cluster VARCHAR(64) NOT NULL,
  scan INT UNSIGNED NOT NULL DEFAULT 0,
  state VARCHAR(16) NOT NULL DEFAULT 'idle',
  attempts INT UNSIGNED NOT NULL DEFAULT 0,
  started BIGINT NOT NULL DEFAULT 0,
  finished BIGINT NOT NULL DEFAULT 0,
  heartbeat BIGINT NOT NULL DEFAULT 0,
  percent TINYINT UNSIGNED NOT NULL DEFAULT 0,
  scanned INT UNSIGNED NOT NULL DEFAULT 0,
  found INT UNSIGNED NOT NULL DEFAULT 0,
  error VARCHAR(1000) NOT NULL DEFAULT '',
  warnings TEXT NOT NULL DEFAULT (''),
  PRIMARY KEY (id_task),
  UNIQUE KEY name (name)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tdiscovery_host (
  id_host INT UNSIGNED NOT NULL AUTO_INCREMENT,
  id_task INT UNSIGNED NOT NULL,
  summary TEXT NOT NULL,
  device MEDIUMTEXT NOT NULL,
  proposal MEDIUMTEXT NOT NULL,
  id_agent INT UNSIGNED NOT NULL,
  id_created_agent INT UNSIGNED NOT NULL DEFAULT 0,
  id_parent_agent INT UNSIGNED NOT NULL,
  ignored TINYINT NOT NULL DEFAULT 0,
  gone TINYINT NOT NULL DEFAULT 0,
  first_scan INT UNSIGNED NOT NULL,
  last_scan INT UNSIGNED NOT NULL,
  first_seen BIGINT NOT NULL,
  last_seen BIGINT NOT NULL,
  PRIMARY KEY (id_host),
  KEY task (id_task)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;
