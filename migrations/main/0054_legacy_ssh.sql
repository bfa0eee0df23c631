-- Whether an SSH target may use a weak key exchange.
ALTER TABLE tremote_target ADD COLUMN IF NOT EXISTS legacy_algorithms TINYINT UNSIGNED NOT NULL DEFAULT 0;
