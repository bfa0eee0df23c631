-- Enrollment tokens and agent identities. Every statement is idempotent.

CREATE TABLE IF NOT EXISTS tagent_authority (
  id TINYINT UNSIGNED NOT NULL,
  endpoint_bundle TEXT NOT NULL,
  pin VARCHAR(64) NOT NULL,
  signing_key VARBINARY(255) NOT NULL,
  ca_certificate TEXT NOT NULL,
  PRIMARY KEY (id)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tenrollment_token (
  id INT UNSIGNED NOT NULL AUTO_INCREMENT,
  token_hash CHAR(64) NOT NULL,
  description VARCHAR(200) NOT NULL DEFAULT '',
  id_group INT UNSIGNED NOT NULL,
  name_pattern VARCHAR(255) NOT NULL DEFAULT '',
  max_uses INT UNSIGNED NOT NULL,
  uses INT UNSIGNED NOT NULL DEFAULT 0,
  created_by VARCHAR(150) NOT NULL DEFAULT '',
  created_at BIGINT NOT NULL,
  expires_at BIGINT NOT NULL,
  revoked TINYINT UNSIGNED NOT NULL DEFAULT 0,
  PRIMARY KEY (id),
  UNIQUE KEY token_hash (token_hash)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tagent_identity (
  agent_name VARCHAR(255) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  public_key BINARY(32) NOT NULL,
  encryption_key BINARY(32) NOT NULL,
  revoked TINYINT UNSIGNED NOT NULL DEFAULT 0,
  id_group INT UNSIGNED NOT NULL,
  id_token INT UNSIGNED NOT NULL DEFAULT 0,
  enrolled_at BIGINT NOT NULL DEFAULT 0,
  certificate_expires BIGINT NOT NULL DEFAULT 0,
  version VARCHAR(64) NOT NULL DEFAULT '',
  platform VARCHAR(64) NOT NULL DEFAULT '',
  last_check_in BIGINT NOT NULL DEFAULT 0,
  PRIMARY KEY (agent_name),
  UNIQUE KEY public_key (public_key),
  KEY id_token (id_token)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;
