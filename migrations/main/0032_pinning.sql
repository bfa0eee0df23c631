-- The groups whose checks run only on certain nodes. An agent's own pin is in tagent_own.
CREATE TABLE IF NOT EXISTS tgroup_pin (
  id_group INT UNSIGNED NOT NULL,
  nodes TEXT NOT NULL,
  PRIMARY KEY (id_group)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;
