-- Status pages. Every statement is idempotent.

CREATE TABLE IF NOT EXISTS tstatus_page (
  id_page INT UNSIGNED NOT NULL AUTO_INCREMENT,
  name VARCHAR(64) NOT NULL,
  title VARCHAR(100) NOT NULL,
  description TEXT NOT NULL,
  id_group INT UNSIGNED NOT NULL,
  show_downtimes TINYINT UNSIGNED NOT NULL,
  on_listener TINYINT UNSIGNED NOT NULL,
  components TEXT NOT NULL,
  logo_sha256 VARCHAR(64) NOT NULL DEFAULT '',
  logo_type VARCHAR(32) NOT NULL DEFAULT '',
  logo MEDIUMBLOB NULL,
  PRIMARY KEY (id_page),
  UNIQUE KEY name (name)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tstatus_page_update (
  id_update INT UNSIGNED NOT NULL AUTO_INCREMENT,
  id_page INT UNSIGNED NOT NULL,
  title VARCHAR(100) NOT NULL,
  state VARCHAR(16) NOT NULL,
  text TEXT NOT NULL,
  utimestamp BIGINT NOT NULL,
  PRIMARY KEY (id_update),
  KEY id_page (id_page)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;
