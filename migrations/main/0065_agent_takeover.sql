-- The existing agents that a token may enroll, and what the withdrawal of an enrollment restores.
ALTER TABLE tenrollment_token ADD COLUMN IF NOT EXISTS takeover_group INT UNSIGNED NULL;
ALTER TABLE tagent_identity ADD COLUMN IF NOT EXISTS stock_version INT UNSIGNED NULL;
