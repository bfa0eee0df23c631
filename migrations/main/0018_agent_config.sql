-- Remote configurations and file collections. Every statement is idempotent.

CREATE TABLE IF NOT EXISTS tagent_config (
  agent_name VARCHAR(255) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  version INT UNSIGNED NOT NULL DEFAULT 0,
  disabled TINYINT UNSIGNED NOT NULL DEFAULT 0,
  stock TINYINT UNSIGNED NOT NULL DEFAULT 0,
  issued_ms BIGINT NOT NULL DEFAULT 0,
  offer_sha256 VARCHAR(64) NOT NULL DEFAULT '',
  status TEXT NOT NULL DEFAULT (''),
  status_utimestamp BIGINT NOT NULL DEFAULT 0,
  PRIMARY KEY (agent_name)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tagent_config_version (
  agent_name VARCHAR(255) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  version INT UNSIGNED NOT NULL,
  author VARCHAR(255) NOT NULL,
  comment VARCHAR(255) NOT NULL,
  utimestamp BIGINT NOT NULL,
  content MEDIUMTEXT NOT NULL,
  PRIMARY KEY (agent_name, version)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tagent_collection (
  agent_name VARCHAR(255) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  collection VARCHAR(64) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  PRIMARY KEY (agent_name, collection),
  KEY collection (collection)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tcollection_file (
  collection VARCHAR(64) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  name VARCHAR(100) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  pending TINYINT UNSIGNED NOT NULL,
  sha256 VARCHAR(64) NOT NULL,
  size INT UNSIGNED NOT NULL,
  uploader VARCHAR(255) NOT NULL,
  approver VARCHAR(255) NOT NULL DEFAULT '',
  utimestamp BIGINT NOT NULL,
  content MEDIUMBLOB NOT NULL,
  PRIMARY KEY (collection, name, pending)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tcollection_policy (
  id TINYINT UNSIGNED NOT NULL,
  approval_required TINYINT UNSIGNED NOT NULL DEFAULT 0,
  disable_requested_by VARCHAR(255) NOT NULL DEFAULT '',
  PRIMARY KEY (id)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

INSERT IGNORE INTO tcollection_policy (id) VALUES (1);
