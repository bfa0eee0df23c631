-- The numeric samples received in each hour, and how many of them repeated the previous value and needed no row.
CREATE TABLE IF NOT EXISTS tsample_count (
  utimestamp BIGINT NOT NULL,
  received BIGINT UNSIGNED NOT NULL,
  unchanged BIGINT UNSIGNED NOT NULL,
  PRIMARY KEY (utimestamp)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;
