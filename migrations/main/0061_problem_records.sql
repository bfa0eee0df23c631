-- The history of problems. Every statement is idempotent.
CREATE TABLE IF NOT EXISTS tproblem_record (
  id_agent INT UNSIGNED NOT NULL,
  id_agent_module INT UNSIGNED NOT NULL,
  began BIGINT NOT NULL,
  ended BIGINT NOT NULL DEFAULT 0,
  opened_at BIGINT NOT NULL,
  closed_at BIGINT NOT NULL DEFAULT 0,
  cause_at BIGINT NOT NULL,
  status TINYINT UNSIGNED NOT NULL,
  data VARCHAR(1000) NOT NULL DEFAULT '',
  threshold VARCHAR(200) NOT NULL DEFAULT '',
  error VARCHAR(500) NOT NULL DEFAULT '',
  resolution VARCHAR(100) NOT NULL DEFAULT '',
  owner VARCHAR(255) NOT NULL DEFAULT '',
  note VARCHAR(1000) NOT NULL DEFAULT '',
  PRIMARY KEY (id_agent, id_agent_module, began),
  KEY ended (ended, id_agent, id_agent_module),
  KEY cause (id_agent_module, cause_at)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

CREATE TABLE IF NOT EXISTS tproblem_update (
  id BIGINT UNSIGNED NOT NULL AUTO_INCREMENT,
  id_agent INT UNSIGNED NOT NULL,
  id_agent_module INT UNSIGNED NOT NULL,
  began BIGINT NOT NULL,
  utimestamp BIGINT NOT NULL,
  kind VARCHAR(20) NOT NULL,
  author VARCHAR(255) NOT NULL,
  note VARCHAR(1000) NOT NULL,
  until BIGINT NOT NULL,
  PRIMARY KEY (id),
  KEY record (id_agent, id_agent_module, began)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

-- Data servers add the other open problems when they next load their agents.
INSERT IGNORE INTO tproblem_record (id_agent, id_agent_module, began, opened_at, cause_at, status, data, error, owner, note)
SELECT s.id_agent, s.id_agent_module, s.last_status_change, s.last_status_change, s.last_status_change, s.status,
  LEFT(s.data, 1000), s.last_error, COALESCE(p.id_user, ''), LEFT(COALESCE(p.note, ''), 1000)
FROM tmodule_state s
JOIN tagent_module m ON m.id_agent_module=s.id_agent_module AND m.disabled=0 AND m.delete_pending=0
JOIN tagent a ON a.id_agent=s.id_agent AND a.disabled=0
LEFT JOIN tproblem p ON p.id_agent_module=s.id_agent_module
LEFT JOIN tproblem_record r ON r.ended=0 AND r.id_agent=s.id_agent AND r.id_agent_module=s.id_agent_module
WHERE s.status IN (1, 2) AND s.last_status_change>0 AND r.began IS NULL;
