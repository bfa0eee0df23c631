-- Numeric samples are appended to `tsample_log` and compacted into `tsample_block`. Both stay empty while
-- `sample_layout` is `rows`, so that older versions can still use `tagent_data`.

-- `samples` has 13 bytes per sample, big-endian: the module within the bucket (1), the seconds before `last_at` (2), the
-- ordinal (2) and the value (8, IEEE 754). All samples of a row belong to one hour.
CREATE TABLE IF NOT EXISTS tsample_log (
  bucket INT UNSIGNED NOT NULL,
  last_at BIGINT NOT NULL,
  id BIGINT NOT NULL,
  samples BLOB NOT NULL,
  PRIMARY KEY (bucket, last_at, id)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

-- `times`, `ordinals` and `numbers` are arrays of unsigned integers with a fixed number of bits, lowest bit first.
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

CREATE TABLE IF NOT EXISTS tsample_source (
  source TINYINT UNSIGNED NOT NULL,
  PRIMARY KEY (source)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

INSERT INTO tsample_source (source) VALUES (1), (2), (3) ON DUPLICATE KEY UPDATE source=source;

INSERT INTO tconfig (token, value) VALUES ('sample_layout', 'rows') ON DUPLICATE KEY UPDATE token=token;

-- The switch to blocks gives this name to the table itself, and makes `tagent_data` a view of `tsample`.
SET @creation=IF(EXISTS (SELECT 1 FROM information_schema.tables WHERE table_schema=DATABASE() AND table_name='tsample_row'),
  'DO 0', 'CREATE SQL SECURITY INVOKER VIEW tsample_row AS SELECT id_agent_module, utimestamp, n, data FROM tagent_data');
PREPARE creation FROM @creation;
EXECUTE creation;
DEALLOCATE PREPARE creation;

-- A UNION would be materialised for all modules when it is joined. Instead, `tsample_source` selects one of three outer
-- joins: rows, blocks or the log. JSON_TABLE only counts the samples of each row.
DROP VIEW IF EXISTS tsample;
CREATE SQL SECURITY INVOKER VIEW tsample AS
SELECT m.id_agent_module,
  CAST(CASE s.source
    WHEN 2 THEN b.day + b.time_base + CAST(x.i-1 AS SIGNED)*b.time_step + IF(b.time_bits=0, 0, b.time_unit*CAST(
      (CAST(CONV(HEX(REVERSE(SUBSTRING(b.times, ((x.i-1)*b.time_bits >> 3)+1, 4))), 16, 10) AS UNSIGNED)
      >> ((x.i-1)*b.time_bits & 7)) & ((1 << b.time_bits)-1) AS SIGNED))
    WHEN 3 THEN l.last_at - CAST(CONV(HEX(SUBSTRING(l.samples, x.i*13-11, 2)), 16, 10) AS SIGNED)
    ELSE r.utimestamp END AS SIGNED) AS utimestamp,
  CAST(CASE s.source
    WHEN 2 THEN IF(b.ordinal_bits=0, 0,
      (CAST(CONV(HEX(REVERSE(SUBSTRING(b.ordinals, ((x.i-1)*b.ordinal_bits >> 3)+1, 3))), 16, 10) AS UNSIGNED)
      >> ((x.i-1)*b.ordinal_bits & 7)) & ((1 << b.ordinal_bits)-1))
    WHEN 3 THEN CAST(CONV(HEX(SUBSTRING(l.samples, x.i*13-9, 2)), 16, 10) AS UNSIGNED)
    ELSE r.n END AS UNSIGNED) AS n,
  CASE
    WHEN b.number_bits<64 THEN (b.number_base + IF(b.number_bits=0, 0, CAST(
      (CAST(CONV(HEX(REVERSE(SUBSTRING(b.numbers, ((x.i-1)*b.number_bits >> 3)+1, 8))), 16, 10) AS UNSIGNED)
      >> ((x.i-1)*b.number_bits & 7)) & ((1 << b.number_bits)-1) AS SIGNED))) / POW(10, b.decimals)
    WHEN s.source=1 THEN r.data
    -- IEEE 754: the sign, times the significand, times the power of two.
    ELSE IF(CAST(CONV(HEX(COALESCE(SUBSTRING(l.samples, x.i*13-7, 8), REVERSE(SUBSTRING(b.numbers, x.i*8-7, 8)))), 16, 10) AS UNSIGNED) >> 63, -1e0, 1e0)
      * ((CAST(CONV(HEX(COALESCE(SUBSTRING(l.samples, x.i*13-7, 8), REVERSE(SUBSTRING(b.numbers, x.i*8-7, 8)))), 16, 10) AS UNSIGNED) & 4503599627370495)
        + IF((CAST(CONV(HEX(COALESCE(SUBSTRING(l.samples, x.i*13-7, 8), REVERSE(SUBSTRING(b.numbers, x.i*8-7, 8)))), 16, 10) AS UNSIGNED) >> 52) & 2047, 4503599627370496, 0))
      * POW(2, GREATEST((CAST(CONV(HEX(COALESCE(SUBSTRING(l.samples, x.i*13-7, 8), REVERSE(SUBSTRING(b.numbers, x.i*8-7, 8)))), 16, 10) AS UNSIGNED) >> 52) & 2047, 1) - 1075e0)
    END AS data,
  COALESCE(b.day, COALESCE(l.last_at, r.utimestamp) DIV 86400*86400) AS day_start,
  COALESCE(b.day, COALESCE(l.last_at, r.utimestamp) DIV 86400*86400) + 86400 AS day_end
FROM tagent_module m
JOIN tsample_source s
LEFT JOIN tsample_row r ON r.id_agent_module=IF(s.source=1, m.id_agent_module, NULL)
LEFT JOIN tsample_block b FORCE INDEX (module) ON b.id_agent_module=IF(s.source=2, m.id_agent_module, NULL)
LEFT JOIN tsample_log l FORCE INDEX (PRIMARY) ON l.bucket=IF(s.source=3, m.id_agent_module >> 6, NULL)
JOIN JSON_TABLE(CONCAT('[0', REPEAT(',0', COALESCE(b.sample_count, LENGTH(l.samples) DIV 13, r.n*0+1)-1), ']'), '$[*]'
  COLUMNS (i FOR ORDINALITY)) x
WHERE s.source<>3 OR ASCII(SUBSTRING(l.samples, x.i*13-12, 1))=(m.id_agent_module & 63);
