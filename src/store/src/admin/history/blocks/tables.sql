-- The same tables as in the main database. The log stays empty. Each statement may run again.

CREATE TABLE IF NOT EXISTS tsample_log (
  bucket INT UNSIGNED NOT NULL,
  last_at BIGINT NOT NULL,
  id BIGINT NOT NULL,
  samples BLOB NOT NULL,
  PRIMARY KEY (bucket, last_at, id)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tsample_block (
  is_open TINYINT UNSIGNED NOT NULL,
  day BIGINT NOT NULL,
  id_agent_module INT UNSIGNED NOT NULL,
  first_second MEDIUMINT NOT NULL,
  first_n SMALLINT UNSIGNED NOT NULL,
  last_second MEDIUMINT NOT NULL,
  sample_count SMALLINT UNSIGNED NOT NULL,
  minimum DOUBLE NOT NULL,
  maximum DOUBLE NOT NULL,
  weighted_sum DOUBLE NULL,
  time_base MEDIUMINT NOT NULL,
  time_step MEDIUMINT NOT NULL,
  time_unit MEDIUMINT NOT NULL,
  time_bits TINYINT UNSIGNED NOT NULL,
  ordinal_bits TINYINT UNSIGNED NOT NULL,
  number_base BIGINT NOT NULL,
  number_bits TINYINT UNSIGNED NOT NULL,
  decimals TINYINT UNSIGNED NOT NULL,
  times BLOB NOT NULL,
  ordinals BLOB NOT NULL,
  numbers BLOB NOT NULL,
  PRIMARY KEY (is_open, day, id_agent_module, first_second, first_n),
  KEY module (id_agent_module, day, first_second, first_n)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci
PARTITION BY RANGE (day) (PARTITION pmax VALUES LESS THAN MAXVALUE);

CREATE TABLE IF NOT EXISTS tsample_lock (
  bucket INT UNSIGNED NOT NULL,
  PRIMARY KEY (bucket)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

INSERT INTO tconfig (token, value) VALUES ('sample_layout', 'rows'), ('sample_view', ''), ('conversion_paused_until', '0')
  ON DUPLICATE KEY UPDATE token=token;

DROP VIEW IF EXISTS tsample_row;
CREATE SQL SECURITY INVOKER VIEW tsample_row AS SELECT id_agent_module, utimestamp, n, data FROM tagent_data;
