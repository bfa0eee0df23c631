-- Custom maps and their items. Every statement is idempotent.

CREATE TABLE IF NOT EXISTS tlayout (
  id_layout INT UNSIGNED NOT NULL AUTO_INCREMENT,
  name VARCHAR(100) NOT NULL,
  id_group INT UNSIGNED NOT NULL,
  width SMALLINT UNSIGNED NOT NULL,
  height SMALLINT UNSIGNED NOT NULL,
  background_sha256 VARCHAR(64) NOT NULL DEFAULT '',
  background_type VARCHAR(16) NOT NULL DEFAULT '',
  background MEDIUMBLOB NULL,
  last_item INT UNSIGNED NOT NULL DEFAULT 0,
  PRIMARY KEY (id_layout),
  UNIQUE KEY group_name (id_group, name)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

-- A row outlives its object, so that the map can show that the object was deleted.
CREATE TABLE IF NOT EXISTS tlayout_data (
  id_layout INT UNSIGNED NOT NULL,
  id_item INT UNSIGNED NOT NULL,
  type VARCHAR(16) NOT NULL,
  id_object INT UNSIGNED NOT NULL,
  id_group INT UNSIGNED NOT NULL,
  label VARCHAR(100) NOT NULL,
  icon VARCHAR(16) NOT NULL,
  pos_x SMALLINT UNSIGNED NOT NULL,
  pos_y SMALLINT UNSIGNED NOT NULL,
  end_x SMALLINT UNSIGNED NOT NULL,
  end_y SMALLINT UNSIGNED NOT NULL,
  PRIMARY KEY (id_layout, id_item),
  KEY type (type)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;
