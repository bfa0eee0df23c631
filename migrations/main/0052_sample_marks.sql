-- The samples next to gaps in a module's data, which are needed to merge late samples.
CREATE TABLE IF NOT EXISTS tsample_mark (
  id_agent_module INT UNSIGNED NOT NULL,
  utimestamp BIGINT NOT NULL,
  reading DOUBLE NULL,
  has_value TINYINT UNSIGNED NOT NULL,
  ends_gap TINYINT UNSIGNED NOT NULL,
  written_at BIGINT NOT NULL,
  PRIMARY KEY (id_agent_module, utimestamp),
  KEY written_at (written_at)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;
