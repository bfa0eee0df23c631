-- The views of the reporting schema. Each begins with `-- NAME: DESCRIPTION`, from which the reference page is
-- generated, and may use the views above it. Unqualified tables are those of the main database.
-- List columns by name, so that a secret in a new column stays hidden.

-- group_ancestor: Supporting view: each group with itself and all groups above it.
WITH RECURSIVE up (id_group, id_ancestor) AS (
  SELECT id_group, id_group FROM tgroup
  UNION SELECT up.id_group, g.parent FROM up JOIN tgroup g ON g.id_group=up.id_ancestor WHERE g.parent<>0)
SELECT id_group, id_ancestor FROM up

-- name_pattern: Supporting view: the name patterns of downtimes and alert rules, for `LOWER(name) LIKE pattern ESCAPE '!'`.
SELECT l.list_type, l.id,
  REPLACE(REPLACE(REPLACE(REPLACE(LOWER(TRIM(p.pattern)), '!', '!!'), '%', '!%'), '_', '!_'), '*', '%') AS pattern
FROM (SELECT 'downtime agents' AS list_type, id, IF(agents='', '*', agents) AS patterns FROM tplanned_downtime
  UNION ALL SELECT 'rule agents', id, IF(agents='', '*', agents) FROM talert_templates
  UNION ALL SELECT 'rule modules', id, IF(modules='', '*', modules) FROM talert_templates) l,
  JSON_TABLE(CONCAT('[', JSON_QUOTE(l.patterns), ',', REPLACE(JSON_QUOTE(l.patterns), ',', '","'), ']'), '$[*]'
    COLUMNS (pattern VARCHAR(600) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin PATH '$')) p

-- rule_channel: Supporting view: the channels of each alert rule. `delay` is the escalation delay in seconds; `fires_min` and `fires_max` select the firings, and 0 means all.
SELECT r.id AS id_alert_template, c.id_alert_action, c.delay, c.fires_min, c.fires_max
FROM talert_templates r, JSON_TABLE(r.tells, '$[*]' COLUMNS (id_alert_action BIGINT PATH '$.way',
  delay BIGINT PATH '$.after_s', fires_min BIGINT PATH '$.from', fires_max BIGINT PATH '$.to')) c

-- channel_type: Supporting view: the type of each notification channel, as in `talert_commands`.
SELECT c.id AS id_alert_action,
  COALESCE((SELECT NULLIF(d.value, '') FROM tdelivery d WHERE d.token=CONCAT('type:', c.id)), c.service) AS name
FROM talert_actions c

-- taddress_agent: The addresses of each agent: its main address, and those from reports and operators.
SELECT CAST(CONV(LEFT(SHA2(ip, 256), 12), 16, 10) AS UNSIGNED) AS id_a, id_agent, ip
FROM (SELECT id_agent, address COLLATE utf8mb4_unicode_520_ci AS ip FROM tagent WHERE address<>''
  UNION SELECT i.id_agent, j.ip FROM tagent_info i, JSON_TABLE(i.info, '$.addresses[*]'
    COLUMNS (ip VARCHAR(255) CHARACTER SET utf8mb4 COLLATE utf8mb4_unicode_520_ci PATH '$')) j
  UNION SELECT o.id_agent, k.ip FROM tagent_own o, JSON_TABLE(o.own, '$.addresses[*]'
    COLUMNS (ip VARCHAR(255) CHARACTER SET utf8mb4 COLLATE utf8mb4_unicode_520_ci PATH '$')) k) addresses

-- taddress: The addresses that agents have.
SELECT DISTINCT id_a, ip FROM {reporting}.taddress_agent

-- tagent: Agents. `mode` is 0 for normal, 1 for learning and 2 for auto-disable. `remote` is 1 with a remote configuration. `server_name` is the node that last stored the agent's data.
SELECT a.id_agent, a.name, a.alias, a.address, a.comments, a.id_group,
  FROM_UNIXTIME(NULLIF(a.last_contact, 0)) AS last_contact, a.mode, a.`interval`, a.id_os, a.os_version, a.agent_version,
  FROM_UNIXTIME(NULLIF(a.last_remote_contact, 0)) AS last_remote_contact, a.disabled,
  COALESCE(r.version>0 AND r.disabled=0, 0) AS remote, a.id_parent, a.custom_id,
  (SELECT c.running_by FROM tagent_contact c WHERE c.id_agent=a.id_agent AND c.server_type<=2
    ORDER BY c.utimestamp DESC LIMIT 1) AS server_name,
  a.cascade_protection,
  COALESCE((SELECT m.id_agent_module FROM tagent_module m WHERE m.id_agent=a.id_agent
    AND m.name=JSON_UNQUOTE(JSON_EXTRACT(o.own, '$.safe_mode')) COLLATE utf8mb4_bin), 0) AS safe_mode_module,
  a.quiet
FROM tagent a LEFT JOIN tagent_own o ON o.id_agent=a.id_agent LEFT JOIN tagent_config r ON r.agent_name=a.name

-- tagent_data: Numeric samples. A sample that repeats the previous value is usually not stored. Filter by module. A query decodes all days of its modules; `tsample` can skip some.
SELECT id_agent_module, utimestamp, data FROM tagent_data

-- tsample: Supporting view with the rows of `tagent_data`, and the start and end of each sample's UTC day. Add `day_end > FROM AND day_start <= TO` to a condition on `utimestamp` to skip the other days. `n` orders the samples of one second.
SELECT id_agent_module, utimestamp, n, data, day_start, day_end FROM tsample

-- tagent_data_inc: The last raw reading of each counter module. Its rates are in `tagent_data`.
SELECT id_agent_module, utimestamp, value AS data FROM tagent_data_inc

-- tagent_data_string: Text samples. Filter by `id_agent_module` and `utimestamp`, which are the index.
SELECT id_agent_module, utimestamp, data FROM tagent_data_string

-- tagent_status: The current state of each module. `status` is 0 for normal, 1 for critical, 2 for warning, 3 for unknown and 4 for not initialised. Until the first sample, `timestamp` and `last_try` are the Unix epoch.
SELECT id_agent_status, id_agent_module, data, COALESCE(timestamp, {epoch}) AS timestamp, status, id_agent,
  COALESCE(last_try, {epoch}) AS last_try, utimestamp, current_interval,
  running_by, last_execution_try, status_changes, last_status, last_status_change
FROM tagent_status

-- tagent_module: Modules, without deleted ones. `module_group` is the name of the module group, from which `id_module_group` is derived. `tcp_send`, `tcp_rcv`, `snmp_community`, `plugin_user`, `plugin_pass` and `plugin_parameter` are always NULL, because they may hold secrets. So is `id_export`, because export targets select modules by pattern.
SELECT m.id_agent_module, m.id_agent, m.id_type_module, m.description, m.name, m.max, m.min, m.module_interval, m.tcp_port,
  CAST(NULL AS CHAR) AS tcp_send, CAST(NULL AS CHAR) AS tcp_rcv, CAST(NULL AS CHAR) AS snmp_community,
  IF(m.snmp_oid LIKE '% %', NULL, m.snmp_oid) AS snmp_oid, m.ip_target,
  COALESCE(NULLIF(CRC32(SUBSTRING(REGEXP_SUBSTR(m.extended_info, '(?m-i)^module_group: .*'), 15)), 0), m.id_module_group) AS id_module_group,
  m.flag,
  CASE WHEN m.prediction_module>0 THEN 5 WHEN m.id_module<>2 THEN m.id_module
    WHEN t.name LIKE 'remote_plugin%' THEN 4 WHEN t.name LIKE 'remote_wmi%' THEN 6 WHEN t.name LIKE 'web%' THEN 7
    ELSE 2 END AS id_module,
  m.disabled, CAST(NULL AS UNSIGNED) AS id_export, CAST(NULL AS CHAR) AS plugin_user, CAST(NULL AS CHAR) AS plugin_pass,
  CAST(NULL AS CHAR) AS plugin_parameter, COALESCE(CRC32(p.plugin), 0) AS id_plugin, m.post_process, m.prediction_module,
  m.max_timeout, m.custom_id, m.history_data, m.min_warning, m.max_warning, m.min_critical, m.max_critical, m.min_ff_event,
  m.delete_pending, m.custom_integer_1, m.custom_integer_2, m.custom_string_1, m.custom_string_2, m.custom_string_3,
  m.unit, m.quiet, m.warning_inverse, m.critical_inverse,
  COALESCE(SUBSTRING(REGEXP_SUBSTR(m.extended_info, '(?m-i)^module_group: .*'), 15), '') AS module_group
FROM tagent_module m LEFT JOIN ttype_module t ON t.id_type=m.id_type_module
  LEFT JOIN tplugin_use p ON p.id_agent_module=m.id_agent_module
WHERE m.delete_pending=0

-- tagent_access: One row for each minute of the last 7 days in which an agent was in contact.
SELECT id_agent, utimestamp FROM tagent_access

-- talert_snmp: Trap rules. An empty `oid` or `source` matches every trap.
SELECT r.id, r.name, s.description, s.oid, s.source, s.trap_type, s.severity, s.disabled='yes' AS disabled
FROM talert_snmp r, JSON_TABLE(r.settings, '$' COLUMNS (
  description TEXT CHARACTER SET utf8mb4 PATH '$.description', oid TEXT CHARACTER SET utf8mb4 PATH '$.oid',
  source TEXT CHARACTER SET utf8mb4 PATH '$.source', trap_type TEXT CHARACTER SET utf8mb4 PATH '$.trap_type',
  severity TEXT CHARACTER SET utf8mb4 PATH '$.severity', disabled TEXT CHARACTER SET utf8mb4 PATH '$.disabled')) s

-- talert_commands: The types of notification channels. Each program that a channel runs has a row, such as `command: page-me` or `sms: send`, with the program's name in `command`. A channel has the type `auto` only until its destination has been examined, which takes a few seconds.
SELECT DISTINCT CRC32(name) AS id, name, IF(name LIKE '%: %', SUBSTRING_INDEX(name, ': ', -1), NULL) AS command
FROM ({channel_types} UNION ALL SELECT name FROM {reporting}.channel_type) types

-- talert_actions: Notification channels, without their destinations and keys. `id_alert_command` is the effective type, and `service` the setting, which may be `auto`. `action_threshold` is the minimum interval in seconds.
SELECT c.id, c.name, CRC32(t.name) AS id_alert_command, c.id_group, c.disabled, c.otherwise AS id_fallback_action,
  COALESCE(i.action_threshold, 0) AS action_threshold, c.service
FROM talert_actions c JOIN {reporting}.channel_type t ON t.id_alert_action=c.id
  LEFT JOIN talert_action_intervals i ON i.id_alert_action=c.id

-- talert_templates: Alert rules. `condition_text` is the exact condition, which `type`, `value`, `matches_value`, `min_value` and `max_value` summarise. `id_alert_action` is the first channel.
SELECT r.id, r.name, COALESCE(f.description, '') AS description,
  CAST(JSON_EXTRACT(r.tells, '$[0].way') AS UNSIGNED) AS id_alert_action,
  COALESCE(f.field1, '') AS field1, COALESCE(f.field2, '') AS field2, COALESCE(f.field3, '') AS field3,
  CASE WHEN r.type LIKE 'matches %' THEN 'regex' WHEN r.type REGEXP '^(within|outside) ' THEN 'max_min'
    WHEN r.type REGEXP '^(above|at least) [-0-9.]+$' THEN 'max' WHEN r.type REGEXP '^(below|at most) [-0-9.]+$' THEN 'min'
    WHEN r.type LIKE 'is not %' THEN 'not_equal' WHEN r.type LIKE 'is %' THEN 'equal'
    WHEN r.type IN ('warning', 'critical', 'unknown') THEN r.type ELSE 'other' END AS type,
  CASE WHEN r.type LIKE 'matches not %' THEN SUBSTRING(r.type, 13) WHEN r.type LIKE 'matches %' THEN SUBSTRING(r.type, 9)
    WHEN r.type LIKE 'is not %' THEN SUBSTRING(r.type, 8) WHEN r.type LIKE 'is %' THEN SUBSTRING(r.type, 4) END AS value,
  r.type LIKE 'matches not %' OR r.type LIKE 'outside %' AS matches_value,
  CASE WHEN r.type REGEXP '^(above|at least) [-0-9.]+$' THEN SUBSTRING_INDEX(r.type, ' ', -1) + 0
    WHEN r.type REGEXP '^(within|outside) ' THEN SUBSTRING_INDEX(r.type, '..', -1) + 0 END AS max_value,
  CASE WHEN r.type REGEXP '^(below|at most) [-0-9.]+$' THEN SUBSTRING_INDEX(r.type, ' ', -1) + 0
    WHEN r.type REGEXP '^(within|outside) ' THEN SUBSTRING_INDEX(SUBSTRING_INDEX(r.type, ' ', -1), '..', 1) + 0 END AS min_value,
  r.time_threshold, r.max_alerts, r.min_alerts, SEC_TO_TIME(r.time_from) AS time_from, SEC_TO_TIME(r.time_to) AS time_to,
  r.monday, r.tuesday, r.wednesday, r.thursday, r.friday, r.saturday, r.sunday, r.recovery_notify,
  COALESCE(f.field2_recovery, '') AS field2_recovery, COALESCE(f.field3_recovery, '') AS field3_recovery,
  r.priority, r.id_group, r.type AS condition_text, r.agents, r.modules, r.disabled IN (1, 3) AS disabled,
  r.disabled>=2 AS standby
FROM talert_templates r LEFT JOIN talert_template_fields f ON f.id_alert_template=r.id

-- talert_template_modules: The state of each rule for each module that has met its condition. The alert is firing while `times_fired` is positive. `force_execution` is always 0, because a forced alert fires immediately.
SELECT (s.id_agent_module << 32) + s.id_alert_template AS id, s.id_agent_module, s.id_alert_template, s.internal_counter,
  s.last_fired, s.last_reference, s.times_fired, s.disabled, r.priority, 0 AS force_execution, s.standby
FROM talert_template_modules s JOIN talert_templates r ON r.id=s.id_alert_template

-- talert_template_module_actions: The channels of each row of `talert_template_modules`, as in `rule_channel`.
SELECT (s.id_agent_module << 32) + s.id_alert_template AS id_alert_template_module, s.id_agent_module, s.id_alert_template,
  c.id_alert_action, c.delay, c.fires_min, c.fires_max
FROM talert_template_modules s JOIN {reporting}.rule_channel c ON c.id_alert_template=s.id_alert_template

-- talert_compound: Compound alerts. Each has a module that is critical while its expression is true.
SELECT c.id, c.name, m.description, m.id_agent, c.id_agent_module, m.disabled
FROM talert_compound c JOIN tagent_module m ON m.id_agent_module=c.id_agent_module

-- talert_compound_elements: The operands of compound alerts, which are modules.
SELECT id_alert_compound, position, operation, id_agent_module FROM talert_compound_elements

-- talert_compound_actions: The channels of the rules that apply to each compound alert's module.
SELECT c.id AS id_alert_compound, r.id AS id_alert_template, n.id_alert_action, n.delay, n.fires_min, n.fires_max
FROM talert_compound c JOIN tagent_module m ON m.id_agent_module=c.id_agent_module JOIN tagent a ON a.id_agent=m.id_agent
  CROSS JOIN talert_templates r JOIN {reporting}.rule_channel n ON n.id_alert_template=r.id
WHERE EXISTS (SELECT 1 FROM talert_template_modules s WHERE s.id_agent_module=m.id_agent_module AND s.id_alert_template=r.id)
  OR ((r.id_group=0 OR EXISTS (SELECT 1 FROM {reporting}.group_ancestor g WHERE g.id_group=a.id_group AND g.id_ancestor=r.id_group))
    AND EXISTS (SELECT 1 FROM {reporting}.name_pattern p WHERE p.list_type='rule modules' AND p.id=r.id
      AND LOWER(m.name) COLLATE utf8mb4_bin LIKE p.pattern ESCAPE '!')
    AND EXISTS (SELECT 1 FROM {reporting}.name_pattern p WHERE p.list_type='rule agents' AND p.id=r.id
      AND (LOWER(a.name) COLLATE utf8mb4_bin LIKE p.pattern ESCAPE '!' OR LOWER(a.alias) COLLATE utf8mb4_bin LIKE p.pattern ESCAPE '!')))

-- tattachment: The files attached to incidents, without their content.
SELECT id_attachment, id_incidence, utimestamp, id_user, filename, size FROM tattachment

-- tconfig: The settings for monitoring and retention that have been stored. All other settings are hidden.
SELECT id_config, token, value FROM tconfig
WHERE token IN ('agentaccess', 'async_recovery', 'dataserver_lifo', 'days_compact', 'days_purge', 'event_auto_validation',
  'event_purge', 'graph_precision', 'graph_res', 'history_db_days', 'history_db_enabled', 'max_modules_per_agent',
  'max_new_agents_per_hour', 'new_agents', 'special_days', 'status_purge', 'step_compact', 'string_purge', 'timezone',
  'unknown_events', 'unknown_interval')

-- tconfig_os: Operating systems.
SELECT id_os, name, description FROM tconfig_os

-- tevent: Events. `priority` is 0 for maintenance, 1 for informational, 2 for normal, 3 for warning, 4 for critical, 5 for minor and 6 for major. `status` is 0 for new, 1 for validated and 2 for in progress.
SELECT id_event, id_agent, id_agent_module, id_group, status, utimestamp, FROM_UNIXTIME(utimestamp) AS timestamp,
  ack_utimestamp, event_type, severity AS priority, event, data, module_status, source
FROM tevent

-- tgroup: Groups, without their passwords.
SELECT id_group, name, parent, disabled, description FROM tgroup

-- tincidence: Incidents. `opened`, `updated` and `closed` are Unix times.
SELECT id_incidence, id_group, title, description, priority, status, source, owner, id_user, opened, updated, closed
FROM tincidence

-- tlanguage: The languages of the console. `id_language` is a code such as `es`, and `name` is in that language.
SELECT l.id_language, l.name FROM ({languages}) l

-- tlink: The links in the console's menu.
SELECT id_link, name, link FROM tlink

-- tnetwork_profile: Templates, both shipped and custom.
SELECT CRC32(template) AS id_np, template AS name, description, is_shipped FROM {reporting}.template_item WHERE position=0

-- tnetwork_component: The checks and module settings of templates. Values may contain a template's `{{variables}}`.
SELECT (CRC32(template) << 16) + position AS id_nc, name, description, CRC32(check_type) AS id_group, id_type_module, snmp_oid,
  module_interval, unit, warning, critical
FROM {reporting}.template_item WHERE position>0

-- tnetwork_component_group: The check types that templates use. Settings for modules that agents report have the type `agent`.
SELECT DISTINCT CRC32(check_type) AS id_sg, check_type AS name FROM {reporting}.template_item WHERE position>0

-- tnetwork_profile_component: The components of each template.
SELECT CRC32(template) AS id_np, (CRC32(template) << 16) + position AS id_nc FROM {reporting}.template_item WHERE position>0

-- tnote: Notes on incidents.
SELECT id_note, id_incidence, utimestamp, id_user, note FROM tnote

-- tsource: The sources that incidents can have.
SELECT name FROM tsource

-- tprofile: Roles, both preset and custom, with their permissions separated by commas.
SELECT CRC32(b.name) AS id_profile, b.name, b.permissions, 1 AS is_preset,
  COALESCE(r.requires_second_factor, 0) AS requires_second_factor
FROM ({presets}) b LEFT JOIN tprofile r ON r.name=b.name COLLATE utf8mb4_bin
UNION ALL SELECT CRC32(r.name), r.name COLLATE utf8mb4_unicode_520_ci, r.permissions, 0, r.requires_second_factor FROM tprofile r
WHERE r.name COLLATE utf8mb4_bin NOT IN (SELECT name FROM ({presets}) b)

-- trecon_task: Discovery tasks with the state of their latest scan, without credentials.
SELECT id_task AS id_rt, name, id_group, JSON_UNQUOTE(JSON_EXTRACT(settings, '$.network')) AS subnet,
  JSON_UNQUOTE(JSON_EXTRACT(settings, '$.ports')) AS ports, scan_interval, next_scan, state, started, finished, percent,
  scanned, found
FROM tdiscovery_task

-- tserver: Each node's data server (`server_type` 0), network server (1) and trap server (2). `threads` is the maximum number of concurrent tasks, such as checks. `status` is 1 for up, 0 for drained or disabled, and -1 for down.
SELECT s.id_server, s.name, s.server_type, s.ip_address, s.status, s.laststart, s.keepalive, s.version, s.threads,
  s.queued_modules, x.master, x.lag_s
FROM tserver s LEFT JOIN tserver_state x ON x.name=s.name AND x.server_type=s.server_type

-- tsession: The audit log: what each user did, and the requests that were rejected. `description` omits the values that were set.
SELECT id_audit AS id_session, utimestamp, FROM_UNIXTIME(utimestamp) AS timestamp, id_user, address, means AS source, node,
  operation, refused AS rejected, TRIM(SUBSTRING_INDEX(SUBSTRING_INDEX(summary, ': ', 1), '"', 1)) AS description
FROM taudit

-- ttype_module: Module types.
SELECT id_type, name, category, description FROM ttype_module

-- ttrap: Received SNMP traps. `variables` has one `OID=value` per line, without a forwarded community.
SELECT t.id_trap, t.received_ms DIV 1000 AS utimestamp, FROM_UNIXTIME(t.received_ms DIV 1000) AS timestamp, t.node, t.source,
  t.id_agent, t.version, t.oid, t.type, t.specific_type,
  (SELECT GROUP_CONCAT(v.oid, '=', v.value ORDER BY v.position SEPARATOR '\n')
    FROM JSON_TABLE(t.variables, '$[*]' COLUMNS (position FOR ORDINALITY, oid TEXT CHARACTER SET utf8mb4 PATH '$[0]',
      value TEXT CHARACTER SET utf8mb4 PATH '$[2]')) v
    WHERE v.oid NOT LIKE '%1.3.6.1.6.3.18.1.4%') AS variables,
  t.id_alert_snmp, t.severity, t.id_user, t.ack_utimestamp
FROM ttrap t

-- tuser: Users, without deleted ones and without passwords. `provider` is empty for a local user, and `language` for one who has not chosen any.
SELECT id_user, fullname, is_admin, registered, last_connect, timezone, provider, language FROM tuser WHERE disabled<>1

-- tuser_profile: The roles of each user. `id_group` 0 means all groups.
SELECT g.id_user, CRC32(g.role) AS id_profile, g.id_group, g.from_provider
FROM tuser_profile g JOIN tuser u ON u.id_user=g.id_user AND u.registered=g.registered WHERE u.disabled<>1
UNION ALL SELECT u.id_user, CRC32(IF(u.is_admin=1, 'administrator', 'viewer')), 0, 0 FROM tuser u
WHERE u.disabled=0 AND u.provider=''
  AND NOT EXISTS (SELECT 1 FROM tuser_profile g WHERE g.id_user=u.id_user AND g.registered=u.registered)

-- tnews: News on the start page.
SELECT id_news, subject, text, utimestamp, expires FROM tnews

-- tgraph: Saved graphs.
SELECT id_graph, name, id_group, period FROM tgraph

-- tgraph_source: The modules of saved graphs.
SELECT id_graph, position, id_agent_module FROM tgraph_source

-- treport: Custom reports.
SELECT id_report, name, description, id_group, period FROM treport

-- treport_content: The items of custom reports. `options` and `source` are JSON.
SELECT id_report, id_rc, position, type, JSON_UNQUOTE(JSON_EXTRACT(options, '$.title')) AS title, options, source
FROM treport_content

-- treport_content_sla_combined: The criteria of SLA items.
SELECT id_report, id_rc, combination, sla_limit, sla_min, sla_max FROM treport_content_sla_combined

-- tlayout: Custom maps, without their images.
SELECT id_layout, name, id_group, width, height FROM tlayout

-- tlayout_data: The items of custom maps. `id_object` is the agent, module, group or map that `type` indicates.
SELECT id_layout, id_item, type, id_object, label, icon, pos_x, pos_y, end_x, end_y FROM tlayout_data

-- tplugin: Uploaded plugins, without their files and arguments.
SELECT CRC32(name) AS id, name, description, output, timeout AS max_timeout, sha256, size, uploader, utimestamp FROM tplugin

-- tmodule: The values of `tagent_module.id_module`.
SELECT 1 AS id_module, 'Agent' AS name UNION ALL SELECT 2, 'Network' UNION ALL SELECT 4, 'Plugin'
UNION ALL SELECT 5, 'Derived' UNION ALL SELECT 6, 'WMI' UNION ALL SELECT 7, 'Web'

-- tserver_export: Export targets with their counters. `host` is the address without credentials, path and query.
SELECT t.id, t.name, t.protocol,
  SUBSTRING_INDEX(REGEXP_SUBSTR(REGEXP_REPLACE(t.address, '^[A-Za-z]+://', ''), '^[^/?#]*'), '@', -1) AS host,
  t.agents, t.modules, t.paused, s.sent, s.refused, s.dropped, s.queued, s.last_sent, s.failing_since
FROM texport_target t LEFT JOIN texport_state s ON s.id_target=t.id

-- tserver_export_data: The batches of samples that wait for an export target. Their values are packed, and are not shown.
SELECT id, id_target AS id_export_server, queued_at AS utimestamp, samples, size FROM texport_queue

-- tplanned_downtime: Downtimes. `name` is the reason. A recurring one starts at the times of `cron`, and lasts `length` seconds.
SELECT id, name, id_user, id_group, agents, modules, date_from, date_to, cron, length FROM tplanned_downtime

-- tplanned_downtime_agents: The agents that each downtime's patterns and group currently select.
SELECT DISTINCT d.id AS id_downtime, a.id_agent, d.modules='' AS all_modules
FROM tplanned_downtime d JOIN {reporting}.name_pattern p ON p.list_type='downtime agents' AND p.id=d.id
  JOIN tagent a ON LOWER(a.name) COLLATE utf8mb4_bin LIKE p.pattern ESCAPE '!'
    OR LOWER(a.alias) COLLATE utf8mb4_bin LIKE p.pattern ESCAPE '!'
WHERE d.id_group=0 OR EXISTS (SELECT 1 FROM {reporting}.group_ancestor g WHERE g.id_group=a.id_group AND g.id_ancestor=d.id_group)
