-- The history database: old samples of the main one. Each statement may run again: an interrupted migration begins anew.

CREATE TABLE IF NOT EXISTS tagent_data (
  id_agent_module INT UNSIGNED NOT NULL,
  utimestamp BIGINT NOT NULL,
  n SMALLINT UNSIGNED NOT NULL DEFAULT 0 COMMENT 'ordinal within module and second',
  data DOUBLE NOT NULL,
  PRIMARY KEY (id_agent_module, utimestamp, n)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci
PARTITION BY RANGE (utimestamp) (PARTITION pmax VALUES LESS THAN MAXVALUE);

CREATE TABLE IF NOT EXISTS tagent_data_string (
  id_agent_module INT UNSIGNED NOT NULL,
  utimestamp BIGINT NOT NULL,
  n SMALLINT UNSIGNED NOT NULL DEFAULT 0,
  data MEDIUMTEXT NOT NULL,
  PRIMARY KEY (id_agent_module, utimestamp, n),
  KEY utimestamp (utimestamp)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

-- Its own settings. `history_id` tells one history database from another, `days_purge` and `string_purge`: days that
-- numbers and texts are kept, 0 = for ever.
CREATE TABLE IF NOT EXISTS tconfig (
  id_config INT UNSIGNED NOT NULL AUTO_INCREMENT,
  token VARCHAR(100) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  value TEXT NOT NULL,
  PRIMARY KEY (id_config),
  UNIQUE KEY token (token)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

INSERT INTO tconfig (token, value) VALUES ('history_id', REPLACE(UUID(), '-', '')), ('days_purge', '0'),
  ('string_purge', '0')
  ON DUPLICATE KEY UPDATE token=token;
