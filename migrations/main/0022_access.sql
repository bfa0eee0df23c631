-- Roles, their grants to users, and what the password policy needs. Every statement is idempotent.

-- A preset has a row only once its second-factor requirement has been changed. Its permissions are not stored.
CREATE TABLE IF NOT EXISTS tprofile (
  name VARCHAR(64) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  description VARCHAR(255) NOT NULL DEFAULT '',
  permissions TEXT NOT NULL DEFAULT '',
  requires_second_factor TINYINT UNSIGNED NOT NULL DEFAULT 0,
  PRIMARY KEY (name)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tuser_profile (
  id_user VARCHAR(150) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  role VARCHAR(64) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  id_group INT UNSIGNED NOT NULL,
  from_provider TINYINT UNSIGNED NOT NULL DEFAULT 0,
  registered BIGINT NOT NULL DEFAULT 0,
  PRIMARY KEY (id_user, role, id_group, from_provider),
  KEY id_group (id_group)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tuser_password (
  id BIGINT UNSIGNED NOT NULL AUTO_INCREMENT,
  id_user VARCHAR(150) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  password VARCHAR(255) NOT NULL,
  PRIMARY KEY (id),
  KEY id_user (id_user)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

ALTER TABLE tuser
  ADD COLUMN IF NOT EXISTS provider VARCHAR(64) NOT NULL DEFAULT '',
  ADD COLUMN IF NOT EXISTS external_id VARCHAR(255) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL DEFAULT '',
  ADD COLUMN IF NOT EXISTS password_changed BIGINT NOT NULL DEFAULT 0;
