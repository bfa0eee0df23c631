-- API tokens. Every statement is idempotent.

CREATE TABLE IF NOT EXISTS tapi_token (
  id INT UNSIGNED NOT NULL AUTO_INCREMENT,
  token_hash BINARY(32) NOT NULL,
  id_user VARCHAR(150) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  name VARCHAR(64) NOT NULL,
  role_name VARCHAR(255) NOT NULL DEFAULT '',
  permissions TEXT NULL,
  group_ids TEXT NULL,
  creator_grants MEDIUMTEXT NULL,
  created_by VARCHAR(150) NOT NULL DEFAULT '',
  created BIGINT NOT NULL,
  expires BIGINT NULL,
  last_used BIGINT NULL,
  last_address VARCHAR(64) NOT NULL DEFAULT '',
  expiry_warned TINYINT UNSIGNED NOT NULL DEFAULT 0,
  PRIMARY KEY (id),
  UNIQUE KEY token_hash (token_hash),
  UNIQUE KEY user_name (id_user, name)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;
