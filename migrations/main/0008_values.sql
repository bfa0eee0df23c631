-- The last stored number of each module lies in a row of its agent. Each statement may run again: an interrupted migration
-- begins anew.

-- Rows of `tagent_contact` with `server_type` 11 and 12 belong to those with 1 and 2. `seen` there: 12 bytes a module
-- position, big-endian: second of the last stored sample, its value times 100,000 plus 2^63. It counts where it is later
-- than `last_try` of the module's own row.
DROP VIEW IF EXISTS tagent_status;
CREATE SQL SECURITY INVOKER VIEW tagent_status AS
SELECT
  s.id_agent_module AS id_agent_status,
  s.id_agent_module AS id_agent_module,
  IF(COALESCE(CAST(CONV(HEX(SUBSTRING(v.seen, m.position * 12 + 1, 4)), 16, 10) AS SIGNED), 0) > s.last_try,
    CAST((CAST(CONV(HEX(SUBSTRING(v.seen, m.position * 12 + 5, 8)), 16, 10) AS DECIMAL(20)) - 9223372036854775808) * 0.00001 AS CHAR),
    s.data) AS data,
  FROM_UNIXTIME(IF(s.last_error = '' OR COALESCE(CAST(CONV(HEX(SUBSTRING(c.seen, m.position * 8 + 1, 4)), 16, 10) AS SIGNED), 0) > s.utimestamp,
    GREATEST(s.sample_utimestamp, COALESCE(CAST(CONV(HEX(SUBSTRING(c.seen, m.position * 8 + 5, 4)), 16, 10) AS SIGNED), 0)), s.sample_utimestamp)) AS timestamp,
  s.status AS status,
  s.id_agent AS id_agent,
  FROM_UNIXTIME(GREATEST(s.last_try, COALESCE(CAST(CONV(HEX(SUBSTRING(v.seen, m.position * 12 + 1, 4)), 16, 10) AS SIGNED), 0))) AS last_try,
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
LEFT JOIN tagent_contact c ON c.id_agent = m.id_agent AND c.server_type = m.id_module
LEFT JOIN tagent_contact v ON v.id_agent = m.id_agent AND v.server_type = m.id_module + 10;

-- Writers ask for it: without this view they write each value into the module's own row.
INSERT INTO tconfig (token, value) VALUES ('values_in_agent_rows', '1') ON DUPLICATE KEY UPDATE value='1';
