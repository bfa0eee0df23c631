-- Several ranges of active hours in an alert rule. Every statement is idempotent.

ALTER TABLE talert_templates ADD COLUMN IF NOT EXISTS schedule VARCHAR(2000) NOT NULL DEFAULT '';
