-- The objects that were imported from Pandora FMS, and the reports of imports. Every statement is idempotent.

CREATE TABLE IF NOT EXISTS timport_object (
  kind VARCHAR(40) NOT NULL,
  source_id VARCHAR(255) COLLATE utf8mb4_bin NOT NULL,
  local_id BIGINT UNSIGNED NOT NULL,
  name VARCHAR(1000) NOT NULL,
  detail TEXT NOT NULL,
  fingerprint BIGINT NOT NULL,
  held TINYINT UNSIGNED NOT NULL,
  existed TINYINT UNSIGNED NOT NULL,
  kept VARCHAR(1000) NOT NULL DEFAULT '',
  imported_at BIGINT NOT NULL,
  enabled_at BIGINT NOT NULL DEFAULT 0,
  PRIMARY KEY (kind, source_id),
  KEY held (held, kind, local_id),
  KEY local_id (kind, local_id)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;
