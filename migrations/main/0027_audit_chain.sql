-- The hash chain of the audit log. Every statement is idempotent.

-- A link has either a record of `taudit` or a signed checkpoint.
CREATE TABLE IF NOT EXISTS taudit_chain (
  seq BIGINT UNSIGNED NOT NULL,
  id_audit BIGINT UNSIGNED NULL,
  previous_hash VARCHAR(64) NOT NULL,
  content_hash VARCHAR(64) NOT NULL,
  hash VARCHAR(64) NOT NULL,
  checkpoint TEXT NOT NULL,
  public_key VARCHAR(64) NOT NULL DEFAULT '',
  signature VARCHAR(128) NOT NULL DEFAULT '',
  PRIMARY KEY (seq),
  UNIQUE KEY id_audit (id_audit)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS taudit_head (
  seq BIGINT UNSIGNED NOT NULL,
  settled_id BIGINT UNSIGNED NOT NULL,
  hash VARCHAR(64) NOT NULL,
  utimestamp BIGINT NOT NULL,
  public_key VARCHAR(64) NOT NULL,
  signature VARCHAR(128) NOT NULL,
  PRIMARY KEY (seq, settled_id)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;
