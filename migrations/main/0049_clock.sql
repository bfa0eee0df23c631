-- The times that the cluster's clock has shown, in one row.
CREATE TABLE IF NOT EXISTS tclock (
  id TINYINT UNSIGNED NOT NULL,
  history TEXT NOT NULL,
  PRIMARY KEY (id)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

-- These jobs wait a minute after a start, so their times are from before the update.
INSERT IGNORE INTO tclock (id, history)
  SELECT 1, COALESCE(CONCAT('{"now":', MAX(started), ',"periods":[[', MAX(started), ',', MAX(started), ']]}'), '{}')
  FROM tjob WHERE started>0 AND name IN ('backup', 'history', 'purge');
