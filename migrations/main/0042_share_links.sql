-- Read-only links to dashboards and maps. Every statement is idempotent.
CREATE TABLE IF NOT EXISTS tshare_link (
  id INT UNSIGNED NOT NULL AUTO_INCREMENT,
  token_hash BINARY(32) NOT NULL,
  object_type VARCHAR(16) NOT NULL,
  id_object INT UNSIGNED NOT NULL,
  object_revision VARCHAR(64) NOT NULL DEFAULT '',
  label VARCHAR(100) NOT NULL,
  id_user VARCHAR(150) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  user_registered BIGINT NOT NULL,
  id_api_token INT UNSIGNED NULL,
  group_limit MEDIUMTEXT NULL,
  created_by VARCHAR(150) NOT NULL,
  created BIGINT NOT NULL,
  expires BIGINT NULL,
  last_used BIGINT NULL,
  last_address VARCHAR(64) NOT NULL DEFAULT '',
  PRIMARY KEY (id),
  UNIQUE KEY token_hash (token_hash),
  KEY object (object_type, id_object),
  KEY id_user (id_user)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;
