-- Who is told of what, and what was told. Each statement may run again: an interrupted migration begins anew.

-- How messages leave, and where their links lead. Apart from tconfig, which more accounts may read.
CREATE TABLE IF NOT EXISTS tdelivery (
  token VARCHAR(100) NOT NULL,
  value TEXT NOT NULL,
  PRIMARY KEY (token)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

-- Ways by which people are told. `target`: mail addresses, or a web address. `service`: who listens there. `otherwise`: the
-- way that is taken when this one fails.
CREATE TABLE IF NOT EXISTS talert_actions (
  id INT UNSIGNED NOT NULL AUTO_INCREMENT,
  name VARCHAR(100) NOT NULL,
  target VARCHAR(2000) NOT NULL DEFAULT '',
  service VARCHAR(20) NOT NULL DEFAULT 'auto',
  secret VARCHAR(500) NOT NULL DEFAULT '',
  otherwise INT UNSIGNED NOT NULL DEFAULT 0,
  disabled TINYINT UNSIGNED NOT NULL DEFAULT 0,
  PRIMARY KEY (id),
  UNIQUE KEY name (name)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

-- Rules. `modules`, `agents`: names, * stands for anything; with `id_group` (0 = all) they say which modules are watched.
-- `type`: what fires it, as it is typed. `time_threshold`: seconds in which `max_alerts` counts. `time_from`, `time_to`:
-- seconds since midnight. `tells`: JSON, who is told, after how long. `gather`: seconds that messages wait for others.
CREATE TABLE IF NOT EXISTS talert_templates (
  id INT UNSIGNED NOT NULL AUTO_INCREMENT,
  name VARCHAR(100) NOT NULL,
  disabled TINYINT UNSIGNED NOT NULL DEFAULT 0,
  modules VARCHAR(600) NOT NULL DEFAULT '',
  agents VARCHAR(255) NOT NULL DEFAULT '',
  id_group INT UNSIGNED NOT NULL DEFAULT 0,
  type VARCHAR(500) NOT NULL DEFAULT 'critical',
  min_alerts INT UNSIGNED NOT NULL DEFAULT 0,
  max_alerts INT UNSIGNED NOT NULL DEFAULT 1,
  time_threshold INT UNSIGNED NOT NULL DEFAULT 86400,
  monday TINYINT UNSIGNED NOT NULL DEFAULT 1,
  tuesday TINYINT UNSIGNED NOT NULL DEFAULT 1,
  wednesday TINYINT UNSIGNED NOT NULL DEFAULT 1,
  thursday TINYINT UNSIGNED NOT NULL DEFAULT 1,
  friday TINYINT UNSIGNED NOT NULL DEFAULT 1,
  saturday TINYINT UNSIGNED NOT NULL DEFAULT 1,
  sunday TINYINT UNSIGNED NOT NULL DEFAULT 1,
  time_from INT UNSIGNED NOT NULL DEFAULT 0,
  time_to INT UNSIGNED NOT NULL DEFAULT 0,
  recovery_notify TINYINT UNSIGNED NOT NULL DEFAULT 1,
  priority TINYINT UNSIGNED NOT NULL DEFAULT 4,
  field1 VARCHAR(500) NOT NULL DEFAULT '',
  field1_recovery VARCHAR(500) NOT NULL DEFAULT '',
  tells TEXT NOT NULL,
  gather INT UNSIGNED NOT NULL DEFAULT 30,
  PRIMARY KEY (id),
  UNIQUE KEY name (name)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

-- What a rule has seen of a module. A module that was always well has no row. `begin` names a trouble until it is over,
-- and `firings` counts since then; `last_reference` and `times_fired` are those of the rule's period.
CREATE TABLE IF NOT EXISTS talert_template_modules (
  id_agent_module INT UNSIGNED NOT NULL,
  id_alert_template INT UNSIGNED NOT NULL,
  id_agent INT UNSIGNED NOT NULL,
  internal_counter INT UNSIGNED NOT NULL DEFAULT 0,
  times_fired INT UNSIGNED NOT NULL DEFAULT 0,
  last_fired BIGINT NOT NULL DEFAULT 0,
  last_reference BIGINT NOT NULL DEFAULT 0,
  begin BIGINT NOT NULL DEFAULT 0,
  firings INT UNSIGNED NOT NULL DEFAULT 0,
  disabled TINYINT UNSIGNED NOT NULL DEFAULT 0,
  standby TINYINT UNSIGNED NOT NULL DEFAULT 0,
  PRIMARY KEY (id_agent_module, id_alert_template),
  KEY id_agent (id_agent),
  KEY internal_counter (internal_counter)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

-- Messages, written by the transaction that changes the state. `kind`: fired, recovered, test. `state`: queued, claimed,
-- handing (it may have arrived), sent, failed, dropped. Times with _ms are Unix milliseconds. `gather`: it may go with others;
-- `letter`: the first message of those that went together. `later`: only if the trouble lasts and nobody has acknowledged it.
-- `reference`, `times_fired`: `begin` of the trouble, and which of its firings. `tried_ms`: the first attempt. `rest`: mail
-- addresses that have not taken it yet; empty = all. `token`: whoever has its link may acknowledge, once. `news`: JSON, what it
-- is about.
CREATE TABLE IF NOT EXISTS tmessage (
  id BIGINT UNSIGNED NOT NULL AUTO_INCREMENT,
  id_agent_module INT UNSIGNED NOT NULL DEFAULT 0,
  id_agent INT UNSIGNED NOT NULL DEFAULT 0,
  id_alert_template INT UNSIGNED NOT NULL DEFAULT 0,
  id_alert_action INT UNSIGNED NOT NULL,
  kind VARCHAR(10) NOT NULL,
  reference BIGINT NOT NULL,
  times_fired INT UNSIGNED NOT NULL DEFAULT 0,
  state VARCHAR(10) NOT NULL DEFAULT 'queued',
  queued_ms BIGINT NOT NULL,
  due_ms BIGINT NOT NULL,
  tried_ms BIGINT NOT NULL DEFAULT 0,
  sent_ms BIGINT NOT NULL DEFAULT 0,
  gather TINYINT UNSIGNED NOT NULL DEFAULT 0,
  later TINYINT UNSIGNED NOT NULL DEFAULT 0,
  letter BIGINT UNSIGNED NOT NULL DEFAULT 0,
  tries INT UNSIGNED NOT NULL DEFAULT 0,
  repeated TINYINT UNSIGNED NOT NULL DEFAULT 0,
  result VARCHAR(500) NOT NULL DEFAULT '',
  rest TEXT NOT NULL DEFAULT '',
  token VARCHAR(32) CHARACTER SET ascii COLLATE ascii_bin NOT NULL DEFAULT (HEX(RANDOM_BYTES(16))),
  news TEXT NOT NULL,
  PRIMARY KEY (id),
  UNIQUE KEY once (id_agent_module, id_alert_template, id_alert_action, kind, reference, times_fired),
  KEY state (state, due_ms),
  KEY letter (letter),
  KEY token (token)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

-- Problems that somebody has. `status`: of the module then; `until`: Unix seconds, 0 = until it is over.
CREATE TABLE IF NOT EXISTS tproblem (
  id_agent_module INT UNSIGNED NOT NULL,
  id_agent INT UNSIGNED NOT NULL,
  status TINYINT UNSIGNED NOT NULL,
  utimestamp BIGINT NOT NULL,
  until BIGINT NOT NULL DEFAULT 0,
  id_user VARCHAR(150) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  note VARCHAR(1000) NOT NULL DEFAULT '',
  PRIMARY KEY (id_agent_module),
  KEY id_agent (id_agent)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

-- Times in which nobody is told. `cron`: when a repeated one begins; it lasts for `length` seconds.
CREATE TABLE IF NOT EXISTS tplanned_downtime (
  id INT UNSIGNED NOT NULL AUTO_INCREMENT,
  name VARCHAR(500) NOT NULL DEFAULT '',
  id_user VARCHAR(150) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL DEFAULT '',
  modules VARCHAR(600) NOT NULL DEFAULT '',
  agents VARCHAR(255) NOT NULL DEFAULT '',
  id_group INT UNSIGNED NOT NULL DEFAULT 0,
  date_from BIGINT NOT NULL,
  date_to BIGINT NOT NULL DEFAULT 0,
  cron VARCHAR(100) NOT NULL DEFAULT '',
  length BIGINT NOT NULL DEFAULT 0,
  PRIMARY KEY (id)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;
