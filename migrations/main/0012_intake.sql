-- Bad input: reports that crashed a data server, and limits on what reports create. Every statement is repeatable.

CREATE TABLE IF NOT EXISTS treport_crash (
  report_key BINARY(32) NOT NULL,
  id_crash BIGINT UNSIGNED NOT NULL,
  utimestamp BIGINT NOT NULL,
  PRIMARY KEY (report_key, id_crash)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tagent_creation (
  id_minute BIGINT NOT NULL,
  agents INT UNSIGNED NOT NULL,
  PRIMARY KEY (id_minute)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tlimit_hit (
  id_agent INT UNSIGNED NOT NULL,
  agent_name VARCHAR(255) NOT NULL,
  limit_value INT UNSIGNED NOT NULL,
  expires BIGINT NOT NULL,
  PRIMARY KEY (id_agent)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;
