-- The groups that own channels and credentials; 0 = none. Every statement is idempotent.

ALTER TABLE talert_actions ADD COLUMN IF NOT EXISTS id_group INT UNSIGNED NOT NULL DEFAULT 0;
ALTER TABLE tcredential ADD COLUMN IF NOT EXISTS id_group INT UNSIGNED NOT NULL DEFAULT 0;
