-- Remote sessions (SSH, Telnet, VNC): targets, tickets, sessions, recordings and gateways. Every statement is idempotent.

CREATE TABLE IF NOT EXISTS tremote_target (
  id INT UNSIGNED NOT NULL AUTO_INCREMENT,
  id_agent INT UNSIGNED NOT NULL,
  protocol VARCHAR(16) NOT NULL,
  revision INT UNSIGNED NOT NULL DEFAULT 0,
  host VARCHAR(255) NOT NULL DEFAULT '',
  port SMALLINT UNSIGNED NOT NULL DEFAULT 0,
  repeater_host VARCHAR(255) NOT NULL DEFAULT '',
  repeater_port SMALLINT UNSIGNED NOT NULL DEFAULT 0,
  repeater_id INT UNSIGNED NOT NULL DEFAULT 0,
  user_name VARCHAR(255) NOT NULL DEFAULT '',
  id_credential INT UNSIGNED NOT NULL DEFAULT 0,
  node VARCHAR(100) NOT NULL DEFAULT '',
  key_algorithm VARCHAR(100) NOT NULL DEFAULT '',
  key_fingerprint VARCHAR(100) NOT NULL DEFAULT '',
  key_pinned BIGINT NOT NULL DEFAULT 0,
  PRIMARY KEY (id),
  UNIQUE KEY agent_protocol (id_agent, protocol),
  KEY id_credential (id_credential)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tremote_ticket (
  ticket BINARY(32) NOT NULL,
  id_user VARCHAR(150) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  login_session BINARY(32) NOT NULL,
  id_target INT UNSIGNED NOT NULL,
  target_revision INT UNSIGNED NOT NULL,
  avoid_node VARCHAR(100) NOT NULL,
  expires BIGINT NOT NULL,
  is_used TINYINT UNSIGNED NOT NULL DEFAULT 0,
  PRIMARY KEY (ticket),
  KEY expires (expires)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tremote_session (
  id BIGINT UNSIGNED NOT NULL AUTO_INCREMENT,
  request_key BINARY(16) NOT NULL,
  id_user VARCHAR(150) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  login_session BINARY(32) NOT NULL,
  client_address VARCHAR(64) NOT NULL,
  id_agent INT UNSIGNED NOT NULL,
  agent_name VARCHAR(255) NOT NULL,
  id_group INT UNSIGNED NOT NULL,
  id_target INT UNSIGNED NOT NULL,
  target_revision INT UNSIGNED NOT NULL,
  protocol VARCHAR(16) NOT NULL,
  destination VARCHAR(600) NOT NULL,
  console_node VARCHAR(100) NOT NULL,
  gateway_node VARCHAR(100) NOT NULL DEFAULT '',
  address VARCHAR(64) NOT NULL DEFAULT '',
  started BIGINT NOT NULL,
  connected BIGINT NOT NULL DEFAULT 0,
  last_seen BIGINT NOT NULL,
  ended BIGINT NOT NULL DEFAULT 0,
  end_requested_by VARCHAR(255) NOT NULL DEFAULT '',
  end_reason VARCHAR(1000) NOT NULL DEFAULT '',
  bytes_sent BIGINT UNSIGNED NOT NULL DEFAULT 0,
  bytes_received BIGINT UNSIGNED NOT NULL DEFAULT 0,
  is_recorded TINYINT UNSIGNED NOT NULL,
  recording_bytes BIGINT UNSIGNED NOT NULL DEFAULT 0,
  PRIMARY KEY (id),
  UNIQUE KEY request_key (request_key),
  KEY ended (ended),
  KEY id_agent (id_agent),
  KEY id_user (id_user)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tremote_recording (
  id_session BIGINT UNSIGNED NOT NULL,
  position BIGINT UNSIGNED NOT NULL,
  data MEDIUMBLOB NOT NULL,
  PRIMARY KEY (id_session, position)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tremote_recorded_group (
  id_group INT UNSIGNED NOT NULL,
  PRIMARY KEY (id_group)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tremote_gateway (
  node VARCHAR(100) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  utimestamp BIGINT NOT NULL,
  sessions INT UNSIGNED NOT NULL,
  error VARCHAR(1000) NOT NULL,
  PRIMARY KEY (node)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;
