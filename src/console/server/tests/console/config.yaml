# A full configuration. Everything refers to objects further down, and every secret contains "hush".
version: 1
module_alerts:
  - {agent: web-1, module: load, rule: Critical, mode: standby}
  - {agent: switch, module: Site down, rule: Critical, mode: disabled}
rules:
  - name: Critical
    when: critical
    group: Shop
    notify: On call, Chat after 15 min
    consecutive_samples: 3
    days: mon-fri
    hours: 08:00-18:00
    description: "Two\nlines"
compounds:
  - {name: Site down, agent: switch, when: '"Web down" on web-1 OR uplink', description: Call the provider}
  - {name: Web down, agent: web-1, when: load and https}
channels:
  - {name: On call, to: "weekly 09:00: Kim, Robin", fallback: Chat}
  - {name: Kim, to: kim@site.example, fallback: Robin, hours: 08:00-22:00}
  - {name: Robin, to: robin@site.example, fallback: Kim, min_interval: 15m}
  - {name: Chat, to: "https://chat.site.example/hooks/hush-chat", type: json, secret: hush-signing}
  - {name: Script, to: "command: page hush-argument", disabled: true}
on_call_overrides:
  - {rotation: On call, channel: Chat, from: 2026-12-24 18:00, to: 2026-12-26 09:00}
downtimes:
  - {group: Shop, every: sat 02:00, for: 2h, reason: Patching}
  - {agent: "web-*", from: 2030-01-05 22:00, for: 90m}
  - {agent: "web-*", from: 2030-01-05 22:00, for: 3h, reason: Same start}
agents:
  - name: web-1
    group: Shop
    parent: switch
    cascade_protection: true
    cascade_module: Site down
    checks:
      - {check: "tcp 127.0.0.1:443", name: https}
    modules:
      - {name: load, critical: 9.., values_in_a_row: 2}
  - name: switch
    group: Shop
    checks:
      - {check: snmp 127.0.0.1 1.3.6.1.2.1.1.3.0 hush-community, name: uplink}
custom_fields:
  - {name: Runbook, type: link}
saved_graphs:
  - {name: Load, group: Shop, range: 24h, modules: [{agent: web-1, module: Load}, {agent: switch, module: uplink}]}
status_pages:
  - {name: shop, title: Shop, downtimes: false, logo: iVBORw0KGgoAAAANSUhEUgAAAAEAAAABAAAAAElFTkQ=, components: [Website = web-1/Load, switch]}
maps:
  - {name: Overview, group: Shop, items: [{map: Rack, x: 100, y: 100}, {group: Shop, x: 300, y: 100}, {x: 100, y: 100, x2: 300, y2: 100}]}
  - {name: Rack, group: Shop, width: 800, background: iVBORw0KGgoAAAANSUhEUgAAAAEAAAABAAAAAElFTkQ=, items: [{agent: web-1, icon: cloud}, {agent: web-1, module: Load}, {label: Front}]}
reports:
  - name: Shop
    group: Shop
    description: For the owner
    period: last-month
    items:
      - {type: sla, agent: web-1, target: 99.95, max: 0.1, days: mon-fri}
      - {type: top, module: Load, statistic: max, limit: 3}
dashboards:
  - name: Shop
    group: Shop
    range: 6h
    widgets: [{type: graph, graph: Load, width: 9}, {type: sla, group: Shop, target: 99.9}, {type: text, text: "Two\nlines"}]
policies:
  - {name: Web, group: Shop, templates: [Ping, {name: Port, variables: {file: "443"}}], agent_groups: Shop, agents: [switch], priority: -1}
templates:
  - name: Port
    source: |
      # A comment
      name: Port
      variables: [{name: file}]
incident_sources:
  - {name: Service desk}
news:
  - {title: Maintenance, text: "Two\nlines", expires: 2030-01-05 22:00}
  - {title: Welcome}
menu_links:
  - {name: Wiki, url: "https://wiki.site.example/ops"}
remote_targets:
  - {agent: web-1, protocol: ssh, host: "192.0.2.10:2222", user: ops}
  - {agent: web-1, protocol: vnc, repeater_host: repeater.site.example, repeater_id: 1234}
remote_recording:
  - {group: Shop, enabled: true}
groups:
  - {name: Shop, parent: Sales, description: The web shop, group_password: hush-group}
  - {name: Sales}
users:
  - {name: kim, role: viewer, full_name: Kim Lee, timezone: Asia/Tokyo, initial_password: hush-correct-horse}
delivery:
  smtp_server: smtp://mail.site.example:587
  smtp_user: elpis
  smtp_password: hush-smtp
  heartbeat: https://heartbeat.site.example/hush-heartbeat
settings:
  timezone: Europe/Madrid
  holidays: 12-25 sunday
  agents_password: hush-agents
  unknown_events: false
  agentaccess: false
  remote_idle_timeout: 30 min
  remote_recording_limit: 512 KiB
retention: {samples: 400, texts: 2w, statuses: 2y, compact_after: 30, compact_step: 2}
backups:
  backup_destination: s3://site/elpis
  s3_access_key: elpis
  s3_secret_key: hush-s3
  backup_hours: 12
