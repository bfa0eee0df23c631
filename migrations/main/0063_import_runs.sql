-- The source of the import from Pandora FMS, its latest run and that run's report. Every statement is idempotent.

CREATE TABLE IF NOT EXISTS timport (
  id INT UNSIGNED NOT NULL,
  url VARCHAR(1000) NOT NULL DEFAULT '',
  password VARCHAR(2000) NOT NULL DEFAULT '',
  history_url VARCHAR(1000) NOT NULL DEFAULT '',
  history_password VARCHAR(2000) NOT NULL DEFAULT '',
  history_days INT UNSIGNED NULL,
  installation MEDIUMTEXT NOT NULL,
  id_run INT UNSIGNED NOT NULL DEFAULT 0,
  state VARCHAR(20) NOT NULL DEFAULT 'none',
  dry_run TINYINT UNSIGNED NOT NULL DEFAULT 0,
  started_by VARCHAR(500) NOT NULL DEFAULT '',
  started_at BIGINT NOT NULL DEFAULT 0,
  ended_at BIGINT NULL,
  imported_at BIGINT NULL,
  node VARCHAR(255) NOT NULL DEFAULT '',
  claim INT UNSIGNED NOT NULL DEFAULT 0,
  claimed_until BIGINT NOT NULL DEFAULT 0,
  attempts INT UNSIGNED NOT NULL DEFAULT 0,
  progress MEDIUMTEXT NOT NULL,
  error VARCHAR(2000) NOT NULL DEFAULT '',
  PRIMARY KEY (id)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS timport_report (
  id BIGINT UNSIGNED NOT NULL AUTO_INCREMENT,
  id_run INT UNSIGNED NOT NULL,
  is_total TINYINT UNSIGNED NOT NULL,
  kind VARCHAR(40) NOT NULL,
  source_id VARCHAR(255) COLLATE utf8mb4_bin NOT NULL,
  label VARCHAR(1000) NOT NULL,
  name VARCHAR(1000) NOT NULL,
  outcome VARCHAR(10) NOT NULL,
  is_new TINYINT UNSIGNED NOT NULL,
  amount BIGINT UNSIGNED NOT NULL,
  notes TEXT NOT NULL,
  PRIMARY KEY (id),
  UNIQUE KEY item (id_run, is_total, kind, source_id),
  KEY counts (id_run, kind, outcome, is_new, amount)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;
