-- Scheduled reports. Every statement is idempotent.
CREATE TABLE IF NOT EXISTS treport_schedule (
  id_schedule INT UNSIGNED NOT NULL AUTO_INCREMENT,
  name VARCHAR(100) NOT NULL,
  id_user VARCHAR(150) NOT NULL,
  registered BIGINT NOT NULL,
  report VARCHAR(32) NOT NULL,
  format VARCHAR(8) NOT NULL,
  recipients TEXT NOT NULL,
  frequency ENUM('daily','weekly','monthly') NOT NULL,
  day TINYINT NOT NULL,
  time_of_day INT UNSIGNED NOT NULL,
  timezone VARCHAR(64) NOT NULL,
  enabled TINYINT NOT NULL,
  next_period_end CHAR(10) NOT NULL,
  next_run BIGINT NOT NULL,
  skip_until BIGINT NOT NULL DEFAULT 0,
  cluster VARCHAR(64) NOT NULL,
  PRIMARY KEY (id_schedule),
  UNIQUE KEY owner_name (id_user, name),
  KEY due (enabled, next_run)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS treport_run (
  id_run BIGINT UNSIGNED NOT NULL AUTO_INCREMENT,
  id_schedule INT UNSIGNED NOT NULL,
  period_key VARCHAR(32) NULL,
  period_start BIGINT NOT NULL,
  period_end BIGINT NOT NULL,
  cluster VARCHAR(64) NOT NULL,
  state VARCHAR(16) NOT NULL,
  created BIGINT NOT NULL,
  due BIGINT NOT NULL,
  claim INT UNSIGNED NOT NULL DEFAULT 0,
  attempts INT UNSIGNED NOT NULL DEFAULT 0,
  id_email BIGINT UNSIGNED NOT NULL DEFAULT 0,
  pending_recipients TEXT NULL,
  repeated TINYINT NOT NULL DEFAULT 0,
  result VARCHAR(1000) NOT NULL DEFAULT '',
  warning VARCHAR(1000) NOT NULL DEFAULT '',
  event_level TINYINT NOT NULL DEFAULT 0,
  PRIMARY KEY (id_run),
  UNIQUE KEY once_per_period (id_schedule, period_key),
  KEY state (state, event_level),
  KEY created (created)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS treport_email (
  id_email BIGINT UNSIGNED NOT NULL AUTO_INCREMENT,
  message_id VARCHAR(150) NOT NULL,
  recipients TEXT NOT NULL,
  subject TEXT NOT NULL,
  body TEXT NOT NULL,
  filename VARCHAR(255) NOT NULL,
  content_type VARCHAR(100) NOT NULL,
  size INT UNSIGNED NOT NULL,
  content MEDIUMBLOB NOT NULL,
  PRIMARY KEY (id_email)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;
