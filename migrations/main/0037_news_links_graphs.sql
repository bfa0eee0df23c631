-- News, menu links and saved graphs. Every statement is idempotent.

CREATE TABLE IF NOT EXISTS tnews (
  id_news INT UNSIGNED NOT NULL AUTO_INCREMENT,
  subject VARCHAR(100) NOT NULL,
  text TEXT NOT NULL,
  utimestamp BIGINT NOT NULL,
  expires BIGINT NOT NULL DEFAULT 0,
  PRIMARY KEY (id_news),
  UNIQUE KEY subject (subject)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tlink (
  id_link INT UNSIGNED NOT NULL AUTO_INCREMENT,
  name VARCHAR(100) NOT NULL,
  link TEXT NOT NULL,
  PRIMARY KEY (id_link),
  UNIQUE KEY name (name)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tgraph (
  id_graph INT UNSIGNED NOT NULL AUTO_INCREMENT,
  name VARCHAR(100) NOT NULL,
  id_group INT UNSIGNED NOT NULL,
  `period` INT UNSIGNED NOT NULL,
  PRIMARY KEY (id_graph),
  UNIQUE KEY group_name (id_group, name)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

-- A row outlives its module, so that the graph can show that the module is missing.
CREATE TABLE IF NOT EXISTS tgraph_source (
  id_graph INT UNSIGNED NOT NULL,
  position SMALLINT UNSIGNED NOT NULL,
  id_agent_module INT UNSIGNED NOT NULL,
  PRIMARY KEY (id_graph, position)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;
