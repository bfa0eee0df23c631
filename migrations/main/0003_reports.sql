-- What agents' files say beyond settings and values. Each statement may run again: an interrupted migration begins anew.

-- `info`: JSON, written when it changes: further addresses, custom fields, and what in the files could not be used.
CREATE TABLE IF NOT EXISTS tagent_info (
  id_agent INT UNSIGNED NOT NULL,
  info MEDIUMTEXT NOT NULL,
  PRIMARY KEY (id_agent)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

-- A blank at the end of an agent's name makes no other agent any more: the shard follows from the name without it. Whoever
-- works on the old shard or the new one hears of it.
INSERT INTO tchange (shard, kind, id, utimestamp)
SELECT shard, 1, id_agent, UNIX_TIMESTAMP() FROM tagent WHERE LENGTH(name)<>LENGTH(RTRIM(name))
UNION ALL
SELECT CONV(LEFT(MD5(RTRIM(name)), 3), 16, 10), 1, id_agent, UNIX_TIMESTAMP() FROM tagent WHERE LENGTH(name)<>LENGTH(RTRIM(name));

UPDATE tagent SET shard=CONV(LEFT(MD5(RTRIM(name)), 3), 16, 10), name=RTRIM(name)
WHERE LENGTH(name)<>LENGTH(RTRIM(name));

-- As before, but a value may carry a remark: its time then comes from the contact row, too. Dropped first: to replace a view,
-- MariaDB changes the owner of a file, which its service may not do.
DROP VIEW IF EXISTS tagent_status;
CREATE SQL SECURITY INVOKER VIEW tagent_status AS
SELECT
  s.id_agent_module AS id_agent_status,
  s.id_agent_module AS id_agent_module,
  s.data AS data,
  FROM_UNIXTIME(IF(s.last_error = '' OR COALESCE(CAST(CONV(HEX(SUBSTRING(c.seen, m.position * 8 + 1, 4)), 16, 10) AS SIGNED), 0) > s.utimestamp,
    GREATEST(s.sample_utimestamp, COALESCE(CAST(CONV(HEX(SUBSTRING(c.seen, m.position * 8 + 5, 4)), 16, 10) AS SIGNED), 0)), s.sample_utimestamp)) AS timestamp,
  s.status AS status,
  s.id_agent AS id_agent,
  FROM_UNIXTIME(s.last_try) AS last_try,
  GREATEST(s.utimestamp, COALESCE(CAST(CONV(HEX(SUBSTRING(c.seen, m.position * 8 + 1, 4)), 16, 10) AS SIGNED), 0)) AS utimestamp,
  s.current_interval AS current_interval,
  COALESCE(c.running_by, '') AS running_by,
  GREATEST(s.last_execution_try, COALESCE(CAST(CONV(HEX(SUBSTRING(c.seen, m.position * 8 + 5, 4)), 16, 10) AS SIGNED), 0)) AS last_execution_try,
  s.status_changes AS status_changes,
  s.last_status AS last_status,
  s.known_status AS known_status,
  s.last_known_status AS last_known_status,
  s.last_error AS last_error,
  s.ff_start_utimestamp AS ff_start_utimestamp,
  s.ff_normal AS ff_normal,
  s.ff_warning AS ff_warning,
  s.ff_critical AS ff_critical,
  s.last_status_change AS last_status_change,
  s.last_unknown_update AS last_unknown_update,
  s.warning_count AS warning_count,
  IF(m.id_module = 2, GREATEST(s.last_slot, COALESCE(CAST(CONV(HEX(SUBSTRING(c.seen, m.position * 8 + 5, 4)), 16, 10) AS SIGNED), 0)), s.last_slot) AS last_slot
FROM tmodule_state s
JOIN tagent_module m ON m.id_agent_module = s.id_agent_module
LEFT JOIN tagent_contact c ON c.id_agent = m.id_agent AND c.server_type = m.id_module;
