-- More about each row of tserver. It is a table of its own so that the migration can be repeated on every server.
CREATE TABLE IF NOT EXISTS tserver_state (
  name VARCHAR(100) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  server_type TINYINT UNSIGNED NOT NULL,
  master TINYINT UNSIGNED NOT NULL DEFAULT 0,
  lag_s INT UNSIGNED NOT NULL DEFAULT 0,
  PRIMARY KEY (name, server_type)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;
