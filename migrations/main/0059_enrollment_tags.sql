-- The tags that an enrollment token gives to its agents. An identity has a copy, because it may outlive its token.
ALTER TABLE tenrollment_token ADD COLUMN IF NOT EXISTS tags VARCHAR(1500) NOT NULL DEFAULT '';
ALTER TABLE tagent_identity ADD COLUMN IF NOT EXISTS tags VARCHAR(1500) NOT NULL DEFAULT '';
