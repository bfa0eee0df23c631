-- Sites and their pollers. Every statement is repeatable.

CREATE TABLE IF NOT EXISTS tsite (
  id INT UNSIGNED NOT NULL AUTO_INCREMENT,
  name VARCHAR(32) NOT NULL,
  id_group INT UNSIGNED NOT NULL DEFAULT 0,
  description VARCHAR(255) NOT NULL DEFAULT '',
  created_at BIGINT NOT NULL DEFAULT 0,
  token_hash VARCHAR(64) NOT NULL DEFAULT '',
  token_expires_at BIGINT NOT NULL DEFAULT 0,
  PRIMARY KEY (id),
  UNIQUE KEY name (name)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tgroup_site (
  id_group INT UNSIGNED NOT NULL,
  site VARCHAR(32) NOT NULL,
  PRIMARY KEY (id_group)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tpoller (
  id INT UNSIGNED NOT NULL AUTO_INCREMENT,
  id_site INT UNSIGNED NOT NULL,
  name VARCHAR(32) NOT NULL,
  public_key VARCHAR(44) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  enrolled_at BIGINT NOT NULL,
  last_seen BIGINT NOT NULL DEFAULT 0,
  status TEXT NOT NULL DEFAULT '',
  PRIMARY KEY (id),
  UNIQUE KEY public_key (public_key),
  UNIQUE KEY site_name (id_site, name)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

ALTER TABLE ttrap_source MODIFY address VARCHAR(80) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL;
