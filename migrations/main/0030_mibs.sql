-- Uploaded MIB files, stored as they were uploaded.
CREATE TABLE IF NOT EXISTS tmib_file (
  name VARCHAR(128) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  sha256 CHAR(64) NOT NULL,
  size INT UNSIGNED NOT NULL,
  utimestamp BIGINT NOT NULL,
  content MEDIUMBLOB NOT NULL,
  PRIMARY KEY (name)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;
