-- The types of custom fields. The values are in tagent_info (reported) and tagent_own (set by operators).
CREATE TABLE IF NOT EXISTS tcustom_field (
  name VARCHAR(100) COLLATE utf8mb4_bin NOT NULL,
  field_type VARCHAR(32) NOT NULL,
  PRIMARY KEY (name)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;
