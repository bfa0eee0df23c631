-- Keeps what was set up for earlier releases working, or lists it for review. Every statement is idempotent.

ALTER TABLE ttrap ADD COLUMN IF NOT EXISTS variable_bytes MEDIUMTEXT NULL;

-- Migration 65 came with the takeover, so the creator of an older token did not ask for one.
ALTER TABLE tenrollment_token ADD COLUMN IF NOT EXISTS installs_beside TINYINT UNSIGNED NOT NULL DEFAULT 0;
UPDATE tenrollment_token SET installs_beside=1 WHERE takeover_group IS NULL
AND created_at<(SELECT UNIX_TIMESTAMP(installed_on) FROM _sqlx_migrations WHERE version=65);

-- The settings of web and metrics checks are encrypted, so all are marked. Housekeeping keeps the marks of those that are affected.
INSERT IGNORE INTO tcoverage_mark (object_type, id_object, mark, since)
SELECT 'module', id_agent_module, 'predates_update', 0 FROM tagent_module
WHERE id_module=2 AND id_type_module IN (30, 31, 32, 33, 38, 81) AND delete_pending=0;

INSERT IGNORE INTO tcoverage_mark (object_type, id_object, mark, since)
SELECT 'module', m.id_agent_module, 'predates_update', 0 FROM tpolicy p
JOIN tpolicy_agent a ON a.id_policy=p.id JOIN tagent_module m ON m.id_agent=a.id_agent
WHERE p.definition LIKE '%Linux host (agent)%' AND m.name='CPU Load' AND m.delete_pending=0;

-- 0.4.0 named the recipients that an email missed only in its result.
UPDATE tmessage SET rest=REPLACE(SUBSTRING_INDEX(SUBSTRING(result, 18), ': ', 1), ', ', ',')
WHERE state='sent' AND rest='' AND result LIKE 'not delivered to %';
