-- Uploaded alert commands, and changes that await approval. Every statement is idempotent.

-- Earlier versions run every row of tplugin as a plugin, and delete all other files from tplugin_file.
CREATE TABLE IF NOT EXISTS tprogram (
  kind VARCHAR(16) NOT NULL,
  pending TINYINT UNSIGNED NOT NULL,
  name VARCHAR(64) NOT NULL,
  description VARCHAR(255) NOT NULL DEFAULT '',
  output VARCHAR(16) NOT NULL,
  parameters TEXT NOT NULL,
  timeout INT UNSIGNED NOT NULL,
  sha256 CHAR(64) NOT NULL,
  size INT UNSIGNED NOT NULL,
  uploader VARCHAR(255) NOT NULL,
  utimestamp BIGINT NOT NULL,
  requested_by VARCHAR(255) NOT NULL DEFAULT '',
  PRIMARY KEY (kind, pending, name)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tprogram_file (
  sha256 CHAR(64) NOT NULL,
  content MEDIUMBLOB NOT NULL,
  PRIMARY KEY (sha256)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

INSERT IGNORE INTO tcollection_policy (id) VALUES (2);
