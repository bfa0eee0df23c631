-- What people say of events, what ways may be used for, and what jobs remember. Each statement may run again: an interrupted
-- migration begins anew.

-- Notes of people about events.
CREATE TABLE IF NOT EXISTS tevent_note (
  id_note BIGINT UNSIGNED NOT NULL AUTO_INCREMENT,
  id_event BIGINT UNSIGNED NOT NULL,
  utimestamp BIGINT NOT NULL,
  id_user VARCHAR(150) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  note VARCHAR(1000) NOT NULL,
  PRIMARY KEY (id_note),
  KEY id_event (id_event)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

-- Ways that have limits. `per_minute`: messages, 0 = any number. `hours`: as it is typed, empty = always.
CREATE TABLE IF NOT EXISTS talert_action_limits (
  id_alert_action INT UNSIGNED NOT NULL,
  per_minute INT UNSIGNED NOT NULL DEFAULT 0,
  hours VARCHAR(20) NOT NULL DEFAULT '',
  PRIMARY KEY (id_alert_action)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

-- What a job has to know of its runs before, on whatever node they were: JSON.
CREATE TABLE IF NOT EXISTS tjob_memory (
  name VARCHAR(100) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  value TEXT NOT NULL,
  PRIMARY KEY (name)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;
