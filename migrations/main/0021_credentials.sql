-- Named credentials, and the checks that refer to them. Every statement is idempotent.

CREATE TABLE IF NOT EXISTS tcredential (
  id INT UNSIGNED NOT NULL AUTO_INCREMENT,
  name VARCHAR(64) NOT NULL,
  description VARCHAR(255) NOT NULL DEFAULT '',
  user_name VARCHAR(255) NOT NULL DEFAULT '',
  secret TEXT NOT NULL DEFAULT '',
  targets TEXT NOT NULL DEFAULT '',
  PRIMARY KEY (id),
  UNIQUE KEY name (name)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

-- The settings of checks are encrypted, so SQL cannot search them for references.
CREATE TABLE IF NOT EXISTS tcredential_use (
  id_credential INT UNSIGNED NOT NULL,
  id_agent_module INT UNSIGNED NOT NULL,
  PRIMARY KEY (id_credential, id_agent_module),
  KEY module (id_agent_module)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;
