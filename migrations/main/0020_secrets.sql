-- Encryption of stored credentials. Every statement is idempotent.

CREATE TABLE IF NOT EXISTS tdata_key (
  id CHAR(16) NOT NULL,
  wrapped_key VARCHAR(255) NOT NULL,
  backup_wrapped_key VARCHAR(1000) NOT NULL DEFAULT '',
  backup_recipient VARCHAR(100) NOT NULL DEFAULT '',
  source VARCHAR(20) NOT NULL DEFAULT 'generated',
  created BIGINT NOT NULL DEFAULT 0,
  retired BIGINT NOT NULL DEFAULT 0,
  PRIMARY KEY (id)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_520_ci;

-- Transactions lock this row to use or change the data keys.
INSERT IGNORE INTO tconfig (token, value) VALUES ('secrets_lock', '');

-- An encrypted value is longer than its clear text. Widening a VARCHAR of more than 255 bytes changes only metadata.
ALTER TABLE tagent_module MODIFY snmp_community VARCHAR(1500) NOT NULL DEFAULT '';
ALTER TABLE tgroup MODIFY password VARCHAR(600) NOT NULL DEFAULT '';
ALTER TABLE tsync_remote MODIFY password VARCHAR(1200) NOT NULL DEFAULT '';
ALTER TABLE talert_actions MODIFY target TEXT NOT NULL DEFAULT (''), MODIFY secret TEXT NOT NULL DEFAULT ('');
ALTER TABLE tdelivery MODIFY value MEDIUMTEXT NOT NULL;
ALTER TABLE tagent_authority MODIFY signing_key VARBINARY(1000) NOT NULL;
