-- An operator's request to update an agent or a poller: the version, and when it was made.

ALTER TABLE tagent_identity
  ADD COLUMN IF NOT EXISTS update_version VARCHAR(64) NOT NULL DEFAULT '',
  ADD COLUMN IF NOT EXISTS update_requested_at BIGINT NOT NULL DEFAULT 0;

ALTER TABLE tpoller
  ADD COLUMN IF NOT EXISTS update_version VARCHAR(64) NOT NULL DEFAULT '',
  ADD COLUMN IF NOT EXISTS update_requested_at BIGINT NOT NULL DEFAULT 0;

-- Self-monitoring keeps timers for each site and poller.
ALTER TABLE tjob_memory MODIFY value MEDIUMTEXT NOT NULL;
