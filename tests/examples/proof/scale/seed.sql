-- Seeds {agents} agents with 20 numeric modules each. Every table is filled in primary key order.
--
-- The interval is one day, so that the statuses stay as they are while the directory is reused. One agent in 100 has
-- stopped reporting. Of the other modules, 0.5 % are critical and 1 % have a warning.
SET sql_log_bin=0, unique_checks=0, foreign_key_checks=0, @now=UNIX_TIMESTAMP(), @day=86400;

INSERT INTO tgroup (id_group, name, parent)
SELECT 100+seq, CONCAT('site-', seq), IF(seq<10, 0, 100+seq%10) FROM seq_0_to_199;

INSERT INTO tagent (id_agent, name, alias, address, id_group, last_contact, last_remote_contact, `interval`, id_os,
    os_version, id_parent, next_position, shard)
SELECT 1000+seq, CONCAT('host-', seq, '.example.org'), CONCAT(ELT(1+seq%5, 'web', 'db', 'app', 'cache', 'mail'), '-', seq),
    INET_NTOA(167772160+seq), 100+seq%200, @now-(seq%100=99)*3*@day, @now-(seq%100=99)*3*@day, @day, 1,
    'Debian 12', IF(seq<200, 0, 1000+seq%200), 20, CONV(LEFT(MD5(CONCAT('host-', seq, '.example.org')), 3), 16, 10)
FROM seq_0_to_{agents} WHERE seq<{agents};

INSERT INTO tagent_contact (id_agent, server_type, utimestamp, running_by, seen)
SELECT id_agent, 1, last_contact, 'n1', REPEAT(UNHEX(HEX(last_contact)), 40) FROM tagent WHERE id_agent>=1000;

INSERT INTO tagent_info (id_agent, info)
SELECT id_agent, CONCAT('{"addresses":[', IF(id_agent%4, '', '"172.17.0.1"'), '],"reported_address":"', address,
    '","fields":[],"parents":[],"clock_behind_s":0,"remarks":[]}') FROM tagent WHERE id_agent>=1000;

-- This user has the administrator's password, and sees half of the groups, including those of the silent agents.
INSERT INTO tuser (id_user, password, disabled) SELECT 'limited', password, 2 FROM tuser WHERE id_user='admin';
INSERT INTO tuser_profile (id_user, role, id_group) SELECT 'limited', 'operator', seq FROM seq_105_to_109;

-- A fifth of the names are specific to their agent.
INSERT INTO tagent_module (id_agent_module, id_agent, position, name, unit, min_warning, max_warning, min_critical)
SELECT 10000+seq, 1000+seq DIV 20, seq%20, CASE WHEN seq%20<16
    THEN CONCAT(ELT(1+seq%4, 'CPU ', 'Memory bank ', 'Disk ', 'Interface eth'), seq%20 DIV 4, ' used')
    ELSE CONCAT('Volume pvc-', LEFT(MD5(seq), 8), ' used') END, '%', 80, 90, 90
FROM seq_0_to_{modules} WHERE seq<{modules};

INSERT INTO tmodule_state (id_agent_module, id_agent, data, status, known_status, last_status, last_known_status,
    utimestamp, sample_utimestamp, last_try, last_execution_try, current_interval, last_status_change)
SELECT 10000+seq, 1000+seq DIV 20, ELT(1+known, '42', '97', '85'), IF(silent, 3, known), known, known, known,
    @now-silent*3*@day, @now-silent*3*@day, @now-silent*3*@day, @now-silent*3*@day, @day, @now-seq%@day
FROM (SELECT seq, seq DIV 20%100=99 AS silent, CASE WHEN seq%199=7 THEN 1 WHEN seq%101=9 THEN 2 ELSE 0 END AS known
    FROM seq_0_to_{modules} WHERE seq<{modules}) m;

INSERT INTO tagent_count (id_agent, normal_count, critical_count, warning_count, unknown_count)
SELECT id_agent, SUM(status=0), SUM(status=1), SUM(status=2), SUM(status=3) FROM tmodule_state WHERE id_agent>=1000
GROUP BY id_agent;

INSERT INTO tstatus_change (id_agent_module, utimestamp, status)
SELECT id_agent_module, last_status_change, status FROM tmodule_state WHERE id_agent>=1000;

-- One event per module, over five days.
INSERT INTO tevent (id_agent, id_agent_module, id_group, status, utimestamp, event_type, severity, event, data, module_status)
SELECT 1000+m DIV 20, 10000+m, 100+m DIV 20%200, seq%50>0, @now-5*@day+seq*5*@day DIV {modules},
    IF(seq%2, 'going_down_normal', 'going_up_critical'), IF(seq%2, 2, 4),
    CONCAT('Module ', m, ' is going to ', IF(seq%2, 'NORMAL (42)', 'CRITICAL (97)')), IF(seq%2, '42', '97'), 1-seq%2
FROM (SELECT seq, seq*7919%{modules} AS m FROM seq_0_to_{modules} WHERE seq<{modules}) e;

-- Of every 1,000 modules, the first has a sample every 5 minutes for 30 days, and the others have 42 samples: 50,598 in all.
INSERT INTO tsample_row (id_agent_module, utimestamp, n, data)
SELECT 10000+block*1000+IF(i<8640, 0, 1+(i-8640) DIV 42), @now-IF(i<8640, (8640-i)*300, (42-(i-8640)%42)*3600), 0, 20+i*7%50
FROM (SELECT seq DIV 50598 AS block, seq%50598 AS i FROM seq_0_to_{samples} WHERE seq<{samples}) s;
UPDATE tjob SET asked=@now WHERE name='compaction';

ANALYZE TABLE tgroup, tagent, tagent_contact, tagent_module, tmodule_state, tagent_count, tstatus_change, tevent, tsample_row;
