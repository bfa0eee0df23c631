-- The minutes in which each agent was in contact: one row per agent and hour, in which bit 0 is the first minute. The rows
-- of agent 0 have the minutes in which the whole cluster was recording. The hour is first in the key, so that the rows
-- that are being updated are adjacent.
CREATE TABLE IF NOT EXISTS tagent_access_hour (
  utimestamp BIGINT NOT NULL,
  id_agent INT UNSIGNED NOT NULL,
  report_minutes BIGINT UNSIGNED NOT NULL,
  check_minutes BIGINT UNSIGNED NOT NULL,
  PRIMARY KEY (utimestamp, id_agent),
  KEY id_agent (id_agent, utimestamp)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

-- To replace a view, MariaDB changes the owner of a file, which its service may not do.
DROP VIEW IF EXISTS tagent_access;
CREATE SQL SECURITY INVOKER VIEW tagent_access AS
SELECT h.id_agent AS id_agent, h.utimestamp + (tens.n * 10 + ones.n) * 60 AS utimestamp
FROM tagent_access_hour h
CROSS JOIN (SELECT 0 AS n UNION ALL SELECT 1 UNION ALL SELECT 2 UNION ALL SELECT 3 UNION ALL SELECT 4 UNION ALL SELECT 5) tens
CROSS JOIN (SELECT 0 AS n UNION ALL SELECT 1 UNION ALL SELECT 2 UNION ALL SELECT 3 UNION ALL SELECT 4 UNION ALL SELECT 5
  UNION ALL SELECT 6 UNION ALL SELECT 7 UNION ALL SELECT 8 UNION ALL SELECT 9) ones
WHERE h.id_agent > 0 AND (((h.report_minutes | h.check_minutes) >> (tens.n * 10 + ones.n)) & 1) = 1;
