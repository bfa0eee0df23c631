-- The groups that own channels and credentials; 0 = none. Every statement is idempotent.

ALTER TABLE talert_actions ADD COLUMN IF NOT EXISTS id_group INT UNSIGNED NOT NULL DEFAULT 0;
ALTER TABLE tcredential ADD COLUMN IF NOT EXISTS id_group INT UNSIGNED NOT NULL DEFAULT 0;

-- 1 = created by a user who may enroll agents in only some groups.
ALTER TABLE tenrollment_token ADD COLUMN IF NOT EXISTS group_limited TINYINT UNSIGNED NOT NULL DEFAULT 0;
