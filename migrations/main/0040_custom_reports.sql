-- Custom reports. Every statement is idempotent.
CREATE TABLE IF NOT EXISTS treport (
  id_report INT UNSIGNED NOT NULL AUTO_INCREMENT,
  name VARCHAR(100) NOT NULL,
  description VARCHAR(500) NOT NULL,
  id_group INT UNSIGNED NOT NULL,
  `period` VARCHAR(40) NOT NULL,
  last_item INT UNSIGNED NOT NULL,
  PRIMARY KEY (id_report),
  UNIQUE KEY group_name (id_group, name)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS treport_content (
  id_report INT UNSIGNED NOT NULL,
  id_rc INT UNSIGNED NOT NULL,
  position INT UNSIGNED NOT NULL,
  type VARCHAR(32) NOT NULL,
  options TEXT NOT NULL,
  source MEDIUMTEXT NOT NULL,
  PRIMARY KEY (id_report, id_rc)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS treport_content_sla_combined (
  id_report INT UNSIGNED NOT NULL,
  id_rc INT UNSIGNED NOT NULL,
  combination VARCHAR(32) NULL,
  sla_limit DOUBLE NULL,
  sla_min DOUBLE NULL,
  sla_max DOUBLE NULL,
  PRIMARY KEY (id_report, id_rc)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;
