-- Identity providers, and the mappings of their groups to roles. Every statement is idempotent.

CREATE TABLE IF NOT EXISTS tidentity_provider (
  id INT UNSIGNED NOT NULL AUTO_INCREMENT,
  name VARCHAR(64) NOT NULL,
  type VARCHAR(16) NOT NULL,
  label VARCHAR(64) NOT NULL DEFAULT '',
  enabled TINYINT UNSIGNED NOT NULL DEFAULT 0,
  trusts_second_factor TINYINT UNSIGNED NOT NULL DEFAULT 0,
  settings MEDIUMTEXT NOT NULL DEFAULT '{}',
  secret TEXT NOT NULL DEFAULT '',
  mappings MEDIUMTEXT NOT NULL DEFAULT '[]',
  last_error TEXT NOT NULL DEFAULT '',
  last_error_time BIGINT NOT NULL DEFAULT 0,
  last_event_time BIGINT NOT NULL DEFAULT 0,
  last_recheck_time BIGINT NOT NULL DEFAULT 0,
  PRIMARY KEY (id),
  UNIQUE KEY name (name)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

ALTER TABLE tuser ADD KEY IF NOT EXISTS external_identity (provider, external_id);

-- Completed SAML and OpenID Connect sign-ins, so that a response is accepted only once.
CREATE TABLE IF NOT EXISTS tsso_request (
  id VARCHAR(64) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
  attempt CHAR(32) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
  expires BIGINT NOT NULL,
  PRIMARY KEY (id),
  KEY expires (expires)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;
