-- What runs once in the cluster, and how it went. Each statement may run again: an interrupted migration begins anew.

-- One row a job, written by the worker that has the job. `state`: new, running, done, failed. `asked`: an operator wants it to
-- run now; the run that follows sets it back to 0.
CREATE TABLE IF NOT EXISTS tjob (
  name VARCHAR(100) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  description VARCHAR(500) NOT NULL DEFAULT '',
  node VARCHAR(100) NOT NULL DEFAULT '',
  state VARCHAR(10) NOT NULL DEFAULT 'new',
  started BIGINT NOT NULL DEFAULT 0,
  took_ms BIGINT UNSIGNED NOT NULL DEFAULT 0,
  result VARCHAR(1000) NOT NULL DEFAULT '',
  next_run BIGINT NOT NULL DEFAULT 0,
  asked BIGINT NOT NULL DEFAULT 0,
  PRIMARY KEY (name)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;
