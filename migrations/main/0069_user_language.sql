-- The language of the console for each user.
ALTER TABLE tuser ADD COLUMN IF NOT EXISTS language VARCHAR(35) NOT NULL DEFAULT '';
