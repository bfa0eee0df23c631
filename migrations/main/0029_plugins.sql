-- Uploaded plugins, and the checks that run a plugin. Every statement is idempotent.

CREATE TABLE IF NOT EXISTS tplugin (
  name VARCHAR(64) NOT NULL,
  description VARCHAR(255) NOT NULL DEFAULT '',
  output VARCHAR(16) NOT NULL,
  parameters TEXT NOT NULL,
  timeout INT UNSIGNED NOT NULL,
  sha256 CHAR(64) NOT NULL,
  size INT UNSIGNED NOT NULL,
  uploader VARCHAR(255) NOT NULL,
  utimestamp BIGINT NOT NULL,
  PRIMARY KEY (name)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

-- A table of its own keeps the content out of the binary log when a setting changes.
CREATE TABLE IF NOT EXISTS tplugin_file (
  sha256 CHAR(64) NOT NULL,
  content MEDIUMBLOB NOT NULL,
  PRIMARY KEY (sha256)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

-- The settings of checks are encrypted, so SQL cannot search them for a plugin's name.
CREATE TABLE IF NOT EXISTS tplugin_use (
  id_agent_module INT UNSIGNED NOT NULL,
  plugin VARCHAR(64) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  PRIMARY KEY (id_agent_module),
  KEY plugin (plugin)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

INSERT IGNORE INTO ttype_module (id_type, name, category, description) VALUES
  (70, 'remote_plugin_result', 3, 'Plugin status or number'),
  (71, 'remote_plugin', 3, 'Plugin numeric'),
  (72, 'remote_plugin_string', 5, 'Plugin text'),
  (73, 'remote_plugin_inc', 3, 'Plugin rate of a counter'),
  (74, 'remote_plugin_proc', 4, 'Plugin boolean'),
  (75, 'remote_wmi', 3, 'WMI numeric'),
  (76, 'remote_wmi_string', 5, 'WMI text'),
  (77, 'remote_wmi_inc', 3, 'WMI rate of a counter'),
  (78, 'remote_wmi_proc', 4, 'WMI boolean');
