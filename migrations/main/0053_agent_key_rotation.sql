-- The newest of the cluster's keys that each agent has saved.
ALTER TABLE tagent_identity ADD COLUMN IF NOT EXISTS trusted_pin VARCHAR(64) NOT NULL DEFAULT '';
