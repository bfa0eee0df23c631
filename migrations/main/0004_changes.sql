-- Who changed what, and what operators say of an agent. Each statement may run again: an interrupted migration begins anew.

-- One row an order, written by the transaction that carries it out, or when it is refused. `order_key`: an order whose answer
-- got lost is sent again, and stands here once. `detail`: JSON, object by object with old and new values.
CREATE TABLE IF NOT EXISTS taudit (
  id_audit BIGINT UNSIGNED NOT NULL AUTO_INCREMENT,
  order_key BINARY(16) NOT NULL,
  utimestamp BIGINT NOT NULL,
  id_user VARCHAR(150) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  means VARCHAR(20) NOT NULL,
  address VARCHAR(64) NOT NULL DEFAULT '',
  node VARCHAR(100) NOT NULL DEFAULT '',
  operation VARCHAR(100) NOT NULL,
  refused TINYINT UNSIGNED NOT NULL DEFAULT 0,
  objects INT UNSIGNED NOT NULL DEFAULT 0,
  summary TEXT NOT NULL,
  detail MEDIUMTEXT NOT NULL,
  PRIMARY KEY (id_audit),
  UNIQUE KEY order_key (order_key),
  KEY utimestamp (utimestamp)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

-- `own`: JSON: custom fields and addresses of the operator's, and settings that the agent's files do not change any more.
CREATE TABLE IF NOT EXISTS tagent_own (
  id_agent INT UNSIGNED NOT NULL,
  own MEDIUMTEXT NOT NULL,
  PRIMARY KEY (id_agent)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;
