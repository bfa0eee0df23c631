-- Temporary changes of who is on call in a rotation. Every statement is repeatable.

CREATE TABLE IF NOT EXISTS ton_call_override (
  id INT UNSIGNED NOT NULL AUTO_INCREMENT,
  id_rotation INT UNSIGNED NOT NULL,
  id_alert_action INT UNSIGNED NOT NULL,
  date_from BIGINT NOT NULL,
  date_to BIGINT NOT NULL,
  id_user VARCHAR(150) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL DEFAULT '',
  PRIMARY KEY (id)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;
