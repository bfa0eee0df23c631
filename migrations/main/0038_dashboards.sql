-- Dashboards. Every statement is idempotent.
CREATE TABLE IF NOT EXISTS tdashboard (
  id_dashboard INT UNSIGNED NOT NULL AUTO_INCREMENT,
  name VARCHAR(100) NOT NULL,
  id_group INT UNSIGNED NOT NULL,
  `period` INT UNSIGNED NOT NULL,
  last_widget INT UNSIGNED NOT NULL,
  widgets MEDIUMTEXT NOT NULL,
  PRIMARY KEY (id_dashboard),
  UNIQUE KEY group_name (id_group, name)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;
