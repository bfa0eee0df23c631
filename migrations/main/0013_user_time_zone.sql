-- Each user's time zone. Every statement is repeatable.

ALTER TABLE tuser ADD COLUMN IF NOT EXISTS timezone VARCHAR(64) NOT NULL DEFAULT '';
