-- State-driven alerting. Each statement may run again: an interrupted migration starts over.

-- The part of an alert's state that talert_template_modules does not have. `detail`: JSON. It is valid only while `begin`,
-- `firings` and `internal_counter` equal those of that table, which an earlier release may update during a rolling update.
CREATE TABLE IF NOT EXISTS talert_state (
  id_agent_module INT UNSIGNED NOT NULL,
  id_alert_template INT UNSIGNED NOT NULL,
  begin BIGINT NOT NULL,
  firings INT UNSIGNED NOT NULL,
  internal_counter INT UNSIGNED NOT NULL,
  detail TEXT NOT NULL,
  PRIMARY KEY (id_agent_module, id_alert_template)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

-- A rule's description, and the values of its macros _field1_ to _field3_. A rule that never had any has no row.
CREATE TABLE IF NOT EXISTS talert_template_fields (
  id_alert_template INT UNSIGNED NOT NULL,
  description VARCHAR(1000) NOT NULL DEFAULT '',
  field1 VARCHAR(500) NOT NULL DEFAULT '',
  field2 VARCHAR(500) NOT NULL DEFAULT '',
  field3 VARCHAR(500) NOT NULL DEFAULT '',
  field1_recovery VARCHAR(500) NOT NULL DEFAULT '',
  field2_recovery VARCHAR(500) NOT NULL DEFAULT '',
  field3_recovery VARCHAR(500) NOT NULL DEFAULT '',
  PRIMARY KEY (id_alert_template)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

-- Channels that have a minimum interval. `action_threshold`: seconds between two triggers of the same rule and module.
CREATE TABLE IF NOT EXISTS talert_action_intervals (
  id_alert_action INT UNSIGNED NOT NULL,
  action_threshold INT UNSIGNED NOT NULL,
  PRIMARY KEY (id_alert_action)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;
