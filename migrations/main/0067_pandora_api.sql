-- What the Pandora FMS API needs beyond the other tables. Every statement is idempotent.

CREATE TABLE IF NOT EXISTS tpandora_event (
  id_event BIGINT UNSIGNED NOT NULL,
  source_id BIGINT UNSIGNED NOT NULL,
  id_extra VARCHAR(255) NOT NULL,
  detail MEDIUMTEXT NOT NULL,
  PRIMARY KEY (id_event),
  KEY source_id (source_id),
  KEY id_extra (id_extra)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tpandora_schedule (
  id INT UNSIGNED NOT NULL AUTO_INCREMENT,
  name VARCHAR(100) NOT NULL,
  reason VARCHAR(500) NOT NULL,
  id_user VARCHAR(150) COLLATE utf8mb4_bin NOT NULL,
  id_group INT UNSIGNED NOT NULL,
  periods TEXT NOT NULL,
  created BIGINT NOT NULL,
  PRIMARY KEY (id),
  KEY name (name)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tpandora_call (
  name VARCHAR(100) NOT NULL,
  id_user VARCHAR(300) COLLATE utf8mb4_bin NOT NULL,
  address VARCHAR(64) NOT NULL,
  calls BIGINT UNSIGNED NOT NULL,
  utimestamp BIGINT NOT NULL,
  PRIMARY KEY (name, id_user, address)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;
