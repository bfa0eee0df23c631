-- Alerts that are made of others. Each statement may run again: an interrupted migration begins anew.

-- `id_agent_module`: the module that is critical while the elements say so. Rules tell of it as of any other.
CREATE TABLE IF NOT EXISTS talert_compound (
  id INT UNSIGNED NOT NULL AUTO_INCREMENT,
  name VARCHAR(100) NOT NULL,
  id_agent_module INT UNSIGNED NOT NULL,
  PRIMARY KEY (id),
  UNIQUE KEY name (name)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

-- What it looks at, from first to last. `operation`: how each joins those before it; NOP, AND, OR, XOR, and with an N before
-- them (NAND, NOR, NXOR) the same of what is not so.
CREATE TABLE IF NOT EXISTS talert_compound_elements (
  id_alert_compound INT UNSIGNED NOT NULL,
  position INT UNSIGNED NOT NULL,
  operation VARCHAR(4) NOT NULL,
  id_agent_module INT UNSIGNED NOT NULL,
  PRIMARY KEY (id_alert_compound, position)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;
