-- The status of each module over time. A status lasts until the module's next row.
CREATE TABLE IF NOT EXISTS tstatus_change (
  id_agent_module INT UNSIGNED NOT NULL,
  utimestamp BIGINT NOT NULL,
  status TINYINT UNSIGNED NOT NULL,
  PRIMARY KEY (id_agent_module, utimestamp)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

-- The statuses of samples that arrived after newer ones. They take precedence over tstatus_change.
CREATE TABLE IF NOT EXISTS tstatus_late (
  id_agent_module INT UNSIGNED NOT NULL,
  utimestamp BIGINT NOT NULL,
  valid_until BIGINT NOT NULL,
  status TINYINT UNSIGNED NOT NULL,
  PRIMARY KEY (id_agent_module, utimestamp),
  KEY valid_until (valid_until)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

-- Earlier versions of rows of tplanned_downtime, so that ending or changing a downtime does not change past figures.
CREATE TABLE IF NOT EXISTS tdowntime_version (
  id BIGINT UNSIGNED NOT NULL AUTO_INCREMENT,
  id_downtime INT UNSIGNED NOT NULL,
  replaced_at BIGINT NOT NULL,
  modules VARCHAR(600) NOT NULL,
  agents VARCHAR(255) NOT NULL,
  id_group INT UNSIGNED NOT NULL,
  date_from BIGINT NOT NULL,
  date_to BIGINT NOT NULL,
  cron VARCHAR(100) NOT NULL,
  length BIGINT NOT NULL,
  PRIMARY KEY (id),
  KEY replaced_at (replaced_at)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

-- The periods in which an operator had disabled a module, or a whole agent (module 0). date_to 0 = not ended.
CREATE TABLE IF NOT EXISTS tdisabled_period (
  id_agent INT UNSIGNED NOT NULL,
  id_agent_module INT UNSIGNED NOT NULL,
  date_from BIGINT NOT NULL,
  date_to BIGINT NOT NULL DEFAULT 0,
  PRIMARY KEY (id_agent, id_agent_module, date_from)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

-- The periods in which the cluster stored no results.
CREATE TABLE IF NOT EXISTS tmonitoring_outage (
  date_from BIGINT NOT NULL,
  date_to BIGINT NOT NULL,
  PRIMARY KEY (date_to, date_from)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

-- The history begins now, because earlier gaps in monitoring were not recorded. READ COMMITTED takes no locks on
-- the rows that are read, so the data servers can continue to write.
SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
INSERT IGNORE INTO tstatus_change (id_agent_module, utimestamp, status)
SELECT id_agent_module, UNIX_TIMESTAMP(), status FROM tmodule_state WHERE sample_utimestamp>0 OR last_status_change>0;
SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
INSERT IGNORE INTO tdisabled_period (id_agent, id_agent_module, date_from)
SELECT id_agent, 0, UNIX_TIMESTAMP() FROM tagent WHERE disabled=1 AND mode<>2
UNION ALL SELECT id_agent, id_agent_module, UNIX_TIMESTAMP() FROM tagent_module WHERE disabled=1 AND delete_pending=0;
