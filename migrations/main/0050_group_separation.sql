-- The groups to which the editors of its report have limited a schedule.
ALTER TABLE treport_schedule ADD COLUMN IF NOT EXISTS group_limit MEDIUMTEXT NULL;

ALTER TABLE tagent ADD KEY IF NOT EXISTS address (address);

-- The agent that gets the traps from each address.
CREATE TABLE IF NOT EXISTS ttrap_source (
  address VARCHAR(64) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  id_agent INT UNSIGNED NOT NULL,
  id_group INT UNSIGNED NOT NULL,
  id_reported_agent INT UNSIGNED NOT NULL DEFAULT 0,
  PRIMARY KEY (address)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

-- Until now, that was the oldest enabled agent with this main address.
INSERT IGNORE INTO ttrap_source (address, id_agent, id_group)
  SELECT LOWER(address), id_agent, id_group FROM tagent WHERE address REGEXP '^[0-9a-f.:]{2,45}$' ORDER BY disabled, id_agent;
