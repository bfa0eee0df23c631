-- The languages of scheduled reports and status pages; empty = English.
ALTER TABLE treport_schedule ADD COLUMN IF NOT EXISTS language VARCHAR(35) NOT NULL DEFAULT '';

ALTER TABLE tstatus_page ADD COLUMN IF NOT EXISTS language VARCHAR(35) NOT NULL DEFAULT '';
