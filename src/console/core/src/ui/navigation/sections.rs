//! The contents of the sidebar.

use super::Condition::{AllGroups, RemoteAccess, Screen};
use super::{Entry, Link, Section, link};
use elpis_i18n::mark;

const fn entry(label: &'static str, links: &'static [Link]) -> Entry {
    Entry { label, links }
}

/// The sections in display order.
#[rustfmt::skip]
pub const SECTIONS: &[Section] = &[
    Section {
        label: "Problems",
        icon: "M8 2 1.5 13.5h13zM8 6.5v3M8 11.5v.01",
        starts_open: true,
        entries: &[
            entry("Open", &[link("/", "Open problems", "alerts alarms acknowledge snooze").with(&["/problems"])]),
            entry("Resolved", &[link("/problems/resolved", "Resolved problems", "history outages past yesterday cause")]),
            entry("Incidents", &[
                link("/incidents", "Incidents", mark("tickets")),
                link("/incident-sources", "Incident sources", ""),
            ]),
            entry("Events", &[link("/events", "Events", mark("history"))]),
            entry("Traps", &[link("/traps", "Traps", "SNMP")]),
        ],
    },
    Section {
        label: "Monitoring",
        icon: "M2 2.5h12v4.5H2zM2 9h12v4.5H2zM4.5 4.75h.01M4.5 11.25h.01",
        starts_open: true,
        entries: &[
            entry("Agents", &[link("/agents", "Agents", "hosts servers devices switches routers").with(&["/remote/connect", "/checks"])]),
            entry("Web checks", &[link("/web-checks", "Web checks", "URLs websites HTTP uptime")]),
            entry("Services", &[link("/services", "Services", "business root cause")]),
            entry("Modules", &[link("/modules", "Modules", "metrics items checks thresholds")]),
            entry("Inventory", &[link("/inventory", "Inventory", "hardware software packages")]),
            entry("Logs", &[link("/logs", "Logs", "lines files")]),
        ],
    },
    Section {
        label: "Views",
        icon: "M2 2.5h12v11H2zM4.5 10.5l2.5-3 2 2 2.5-4",
        starts_open: true,
        entries: &[
            entry("Dashboards", &[
                link("/dashboards", "Dashboards", "widgets panels"),
                link("/settings/share-links", "Share links", "public wall screen"),
            ]),
            entry("Maps", &[link("/maps", "Maps", "network topology visual console").with(&["/network-map"])]),
            entry("Saved graphs", &[link("/graphs", "Saved graphs", mark("charts"))]),
            entry("Status pages", &[link("/status-pages", "Status pages", "public customers uptime")]),
        ],
    },
    Section {
        label: "Reports",
        icon: "M3.5 1.5h6l3 3v10h-9zM6 8h4M6 11h4",
        starts_open: false,
        entries: &[
            entry("Availability", &[link("/availability", "Availability", "SLA uptime")]),
            entry("Reports", &[link("/reports", "Reports", "PDF CSV")]),
            entry("Schedules", &[link("/reports/schedules", "Report schedules", "email monthly")]),
        ],
    },
    Section {
        label: "Alerting",
        icon: "M2.5 12h11L12 9.5V6a4 4 0 0 0-8 0v3.5zM6.5 14.5h3",
        starts_open: false,
        entries: &[
            entry("Rules", &[
                link("/settings/alerts", "Alert rules", "triggers escalation").with(&["/settings/rule"]),
                link("/settings/compounds", "Compound alerts", mark("correlation")).with(&["/settings/compound"]),
                link("/trap-rules", "Trap rules", "SNMP").needs(AllGroups),
            ]),
            entry("Channels", &[
                link("/settings/channels", "Channels", "notifications email Slack Teams Telegram PagerDuty webhook SMS").with(&["/settings/channel"]),
                link("/settings/commands", "Commands", "alert scripts").needs(AllGroups),
                link("/settings/delivery", "Delivery", "SMTP email mail server proxy"),
            ]),
            entry("On call", &[link("/on-call", "On call", "on-call rotations calendar overrides")]),
            entry("Downtimes", &[link("/downtimes", "Downtimes", "maintenance window mute silence")]),
            entry("Coverage", &[link("/coverage", "Coverage", "gaps blind spots unmonitored muted disabled unused")]),
            entry("Delivery log", &[link("/notifications", "Delivery log", "notifications sent failed")]),
        ],
    },
    Section {
        label: "Setup",
        icon: "M2 4.5h12M2 11.5h12M5.5 2.5v4M10.5 9.5v4",
        starts_open: false,
        entries: &[
            entry("Discovery", &[link("/discovery", "Discovery", "scan networks hosts")]),
            entry("Templates and policies", &[
                link("/templates", "Templates", "").with(&["/add-template"]),
                link("/policies", "Policies", "").with(&["/add-policy"]),
            ]),
            entry("Groups", &[
                link("/settings/groups", "Groups", mark("folders")),
                link("/custom-fields", "Custom fields", "links TeamViewer"),
            ]),
            entry("Agent deployment", &[
                link("/agents/install", "Install", "Linux Windows packages"),
                link("/agents/pending", "Pending agents", mark("approve")).needs(AllGroups),
                link("/agents/tokens", "Enrollment tokens", ""),
                link("/agents/identities", "Identities", "enrolled revoke"),
                link("/agents/versions", "Versions", mark("update agents pollers")),
                link("/collections", "Collections", "files scripts").needs(AllGroups),
            ]),
            entry("Derived modules", &[
                link("/synthetic-modules", "Synthetic modules", "calculated arithmetic aggregates"),
                link("/predictions", "Predictions", mark("forecasts")),
            ]),
            entry("Credentials", &[link("/credentials", "Credentials", "passwords SNMP community communities")]),
            entry("Plugins", &[link("/plugins", "Plugins", "scripts Nagios")]),
            entry("SNMP", &[
                link("/snmp/browse", "Browse a device", "walk interfaces"),
                link("/mibs", "MIB files", "OIDs"),
                link("/trap-settings", "Trap settings", "communities storm retention").needs(AllGroups),
                link("/trap-filters", "Trap filters", "").needs(AllGroups),
                link("/trap-users", "SNMPv3 users", mark("traps")).needs(AllGroups),
                link("/trap-servers", "Trap servers", "").needs(AllGroups),
            ]),
        ],
    },
    Section {
        label: "Cluster",
        icon: "M6 1.5h4v4H6zM1.5 10.5h4v4h-4zM10.5 10.5h4v4h-4zM7 5.5l-3 5M9 5.5l3 5M5.5 12.5h5",
        starts_open: false,
        entries: &[
            entry("Health", &[
                link("/cluster", "Nodes", "status quorum failover"),
                link("/cluster/servers", "Servers", ""),
                link("/cluster/jobs", "Jobs", ""),
                link("/cluster/actions", "Actions", "join codes virtual IPs VIP"),
                link("/cluster/emergency", "Emergency login", "local screen").needs(Screen),
            ]),
            entry("Backups", &[link("/cluster/backups", "Backups", "restore recovery")]),
            entry("Storage and retention", &[
                link("/cluster/storage", "Storage", "disk space"),
                link("/settings/retention", "Retention", "purge delete old data cleanup housekeeping downsampling").with(&["/cluster/retention"]),
                link("/settings/history", "History database", mark("archive")),
            ]),
            entry("Update", &[link("/cluster/update", "Update", "upgrade rolling version")]),
            entry("Drills", &[link("/cluster/drill", "Failover drill", mark("test")).with(&["/cluster/drills"])]),
        ],
    },
    Section {
        label: "Administration",
        icon: "M8 1.5 2.5 3.5V8c0 3 2.5 5.5 5.5 6.5 3-1 5.5-3.5 5.5-6.5V3.5z",
        starts_open: false,
        entries: &[
            entry("General", &[
                link("/settings/general", "General", "settings time zone timezone agent password"),
                link("/settings/config", "Configuration file", "YAML export import").needs(AllGroups),
            ]),
            entry("Users and roles", &[
                link("/settings/users", "Users", mark("accounts")),
                link("/settings/roles", "Roles", mark("permissions")),
                link("/settings/sessions", "Sessions", "locked out second factors"),
                link("/settings/tokens", "API tokens", mark("scripts")),
            ]),
            entry("Authentication", &[
                link("/settings/sign-in", "Sign-in", "login timeouts lockout notice"),
                link("/settings/identity-providers", "Sign-in providers", "login single sign-on SSO LDAP Active Directory SAML OpenID Connect OIDC"),
                link("/settings/password-policy", "Password policy", mark("expiry")),
            ]),
            entry("Audit", &[
                link("/settings/audit", "Audit log", mark("changes")),
                link("/settings/audit-integrity", "Integrity", ""),
                link("/settings/audit-stream", "Streaming", "syslog SIEM"),
            ]),
            entry("Remote access", &[
                link("/remote/sessions", "Remote sessions", "SSH Telnet VNC terminal").needs(RemoteAccess),
                link("/remote/targets", "Targets", "").needs(RemoteAccess),
                link("/remote/recording", "Recording", ""),
            ]),
            entry("Integrations", &[
                link("/export", "Export", "Prometheus InfluxDB"),
                link("/settings/sql", "SQL access", "Grafana queries"),
                link("/sync", "Sync remotes", "isolated networks"),
                link("/sites", "Sites", mark("pollers proxy satellite branch")),
            ]),
            entry("Pandora FMS", &[
                link("/import", "Import", "migrate migration move"),
                link("/import/report", "Import report", "skipped differences"),
                link("/import/compare", "Comparison", "enable imported").with(&["/import/enable"]),
                link("/settings/pandora-api", "Pandora FMS API", "api.php"),
            ]),
            entry("Keys", &[
                link("/settings/certificate", "Cluster certificate", "TLS SSL HTTPS ACME Let's Encrypt"),
                link("/cluster/certificate", "Node certificate", "TLS SSL HTTPS"),
                link("/settings/encryption", "Encryption", mark("secrets")),
                link("/settings/agent-keys", "Agent keys", mark("rotate")),
            ]),
            entry("Appearance", &[
                link("/settings/news", "News", mark("announcements")),
                link("/settings/menu-links", "Menu links", mark("wiki")),
            ]),
        ],
    },
];
