-- Old events of the main database. Each statement may run again: an interrupted migration begins anew.

-- As in the main database. The time is part of the key: a cluster that was restored from a backup counts on from there, and
-- gives numbers again that events here have already.
CREATE TABLE IF NOT EXISTS tevent (
  id_event BIGINT UNSIGNED NOT NULL,
  utimestamp BIGINT NOT NULL,
  id_agent INT UNSIGNED NOT NULL,
  id_agent_module INT UNSIGNED NOT NULL,
  id_group INT UNSIGNED NOT NULL,
  status TINYINT UNSIGNED NOT NULL COMMENT '0 new, 1 validated, 2 in process',
  ack_utimestamp BIGINT NOT NULL,
  event_type VARCHAR(40) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  severity TINYINT UNSIGNED NOT NULL,
  event TEXT NOT NULL,
  data TEXT NOT NULL,
  module_status TINYINT UNSIGNED NOT NULL,
  source VARCHAR(100) NOT NULL,
  PRIMARY KEY (id_event, utimestamp),
  KEY utimestamp (utimestamp),
  KEY agent (id_agent, id_event),
  KEY module (id_agent_module, utimestamp)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

-- Days that events are kept, 0 = for ever.
INSERT INTO tconfig (token, value) VALUES ('event_purge', '0') ON DUPLICATE KEY UPDATE token=token;
