-- Incidents with their notes, attachments, links and change log. Every statement is idempotent.

CREATE TABLE IF NOT EXISTS tincidence (
  id_incidence INT UNSIGNED NOT NULL AUTO_INCREMENT,
  request_key BINARY(16) NOT NULL,
  id_group INT UNSIGNED NOT NULL,
  title VARCHAR(200) NOT NULL,
  description TEXT NOT NULL,
  priority VARCHAR(16) NOT NULL,
  status VARCHAR(16) NOT NULL,
  source VARCHAR(100) NOT NULL,
  owner VARCHAR(150) NOT NULL,
  id_user VARCHAR(150) NOT NULL,
  opened BIGINT NOT NULL,
  updated BIGINT NOT NULL,
  closed BIGINT NOT NULL DEFAULT 0,
  PRIMARY KEY (id_incidence),
  UNIQUE KEY request_key (request_key),
  KEY id_group (id_group, status)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tnote (
  id_note INT UNSIGNED NOT NULL AUTO_INCREMENT,
  request_key BINARY(16) NOT NULL,
  id_incidence INT UNSIGNED NOT NULL,
  utimestamp BIGINT NOT NULL,
  id_user VARCHAR(150) NOT NULL,
  note TEXT NOT NULL,
  PRIMARY KEY (id_note),
  UNIQUE KEY request_key (request_key),
  KEY id_incidence (id_incidence)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tattachment (
  id_attachment INT UNSIGNED NOT NULL AUTO_INCREMENT,
  id_incidence INT UNSIGNED NOT NULL,
  utimestamp BIGINT NOT NULL,
  id_user VARCHAR(150) NOT NULL,
  filename VARCHAR(200) NOT NULL,
  size INT UNSIGNED NOT NULL,
  sha256 CHAR(64) NOT NULL,
  content MEDIUMBLOB NOT NULL,
  PRIMARY KEY (id_attachment),
  KEY id_incidence (id_incidence, size)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tincidence_link (
  id_link INT UNSIGNED NOT NULL AUTO_INCREMENT,
  id_incidence INT UNSIGNED NOT NULL,
  id_event BIGINT UNSIGNED NOT NULL,
  id_agent INT UNSIGNED NOT NULL,
  id_agent_module INT UNSIGNED NOT NULL,
  id_group INT UNSIGNED NOT NULL,
  utimestamp BIGINT NOT NULL,
  severity TINYINT UNSIGNED NOT NULL,
  agent_alias VARCHAR(200) NOT NULL,
  summary VARCHAR(500) NOT NULL,
  PRIMARY KEY (id_link),
  KEY id_incidence (id_incidence)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tincidence_log (
  id BIGINT UNSIGNED NOT NULL AUTO_INCREMENT,
  id_incidence INT UNSIGNED NOT NULL,
  utimestamp BIGINT NOT NULL,
  id_user VARCHAR(150) NOT NULL,
  summary TEXT NOT NULL,
  PRIMARY KEY (id),
  KEY id_incidence (id_incidence)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tsource (
  name VARCHAR(100) NOT NULL,
  PRIMARY KEY (name)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

INSERT IGNORE INTO tsource (name) VALUES ('Monitoring'), ('Operator'), ('User report'), ('Vendor');
