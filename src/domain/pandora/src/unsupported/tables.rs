//! The tables whose objects are not imported. Those that hold parts of these objects, caches or lookup values are omitted.

use elpis_i18n::{countable, mark};

/// A table of the source.
pub(super) struct Unsupported {
    pub(super) table: &'static str,
    /// What a row is. The plural of a counted one adds an s.
    pub(super) noun: &'static str,
    /// The columns with the ID and the name; `None` = the table can be large, and is only counted.
    pub(super) columns: Option<[&'static str; 2]>,
    /// What to do in Elpis.
    pub(super) advice: &'static str,
}

const fn listed(
    table: &'static str,
    columns: [&'static str; 2],
    noun: &'static str,
    advice: &'static str,
) -> Unsupported {
    Unsupported { table, noun, columns: Some(columns), advice }
}

const fn counted(table: &'static str, noun: &'static str, advice: &'static str) -> Unsupported {
    Unsupported { table, noun, columns: None, advice }
}

const ARCHIVE: &str = "Keep a dump of the source database for as long as you need them.";
const DISCOVERY: &str =
    "Add a discovery task with `elpis discovery add`. The agents that were already found are imported.";
const EXTERNAL: &str = "Elpis has no counterpart. Copy what you still need before you retire Pandora FMS.";
const FILTER: &str = "Elpis keeps filters in the URL. Set the filter on the matching page, and bookmark it.";
const GIS: &str = "Elpis has no geographic maps. Use a custom map with a background image, and custom fields for locations.";
const IPAM: &str = "Elpis does not manage IP addresses. Export them to an IPAM tool.";
const LOGS: &str = "Elpis does not store logs. Match lines with a text module, or use a log server.";
const MAP: &str = "Rebuild it as a custom map. See the manual's page on maps.";
const NCM: &str = "Elpis does not manage device configurations. Export them to a configuration backup tool.";
const NETFLOW: &str =
    "Elpis does not collect flows. Keep a flow collector, and monitor interface traffic with SNMP.";
const PLACEMENT: &str =
    "Give new agents their group and tags with an enrollment token, and their checks with a policy.";
const SCRIPT: &str = "Discovery in Elpis runs no scripts. Run it elsewhere and send its reports, or use a plugin or an exporter.";
const SERVICE: &str = "Rebuild it as a service with `elpis service add`.";
const TEMPLATE: &str = "Use a built-in template or write one, and apply it with a policy.";

#[rustfmt::skip]
pub(super) const UNSUPPORTED: &[Unsupported] = &[
    listed("tdashboard", ["id", "name"], mark("dashboard"),
        "Rebuild it as a dashboard. Its widgets can show the imported graphs."),
    listed("tlayout", ["id", "name"], "visual console", MAP),
    listed("tlayout_template", ["id", "name"], "visual console template", MAP),
    listed("tmap", ["id", "name"], "network map", MAP),
    listed("tnetwork_map", ["id_networkmap", "name"], "legacy network map", MAP),
    listed("tnetworkmap_enterprise", ["id", "name"], "enterprise network map", MAP),
    listed("tgis_map", ["id_tgis_map", "map_name"], "GIS map", GIS),
    listed("tgis_map_connection", ["id_tmap_connection", "conection_name"], "GIS connection", GIS),
    listed("tcontainer", ["id_container", "name"], "graph container",
        "Put its graphs on a dashboard."),
    listed("tgraph_template", ["id_graph_template", "name"], "graph template",
        "Use a dashboard with an agent variable."),
    listed("treport_template", ["id_report", "name"], "report template",
        "Build one report, and copy it into each group."),
    listed("treport_custom_sql", ["id", "name"], "SQL query",
        "Rewrite it for Elpis's schema, and run it in the SQL console."),
    listed("tuser_task_scheduled", ["id", "name"], "scheduled task",
        "If it sends a report or makes a backup, schedule that in Elpis. Run scripts from another machine."),
    listed("tservice", ["id", "name"], mark("service"), SERVICE),
    listed("tcluster", ["id", "name"], "cluster view", SERVICE),
    listed("tpolicies", ["id", "name"], mark("policy"),
        "Its modules and alerts are imported for each agent. For new agents, add a template and a policy."),
    listed("tnetwork_profile", ["id_np", "name"], "module template", TEMPLATE),
    listed("tcollection", ["id", "name"], "file collection",
        "Its files are outside the database. Upload them as a file collection."),
    listed("tautoconfig", ["id", "name"], mark("autoconfiguration"), PLACEMENT),
    listed("tprovisioning", ["id", "name"], "provisioning rule", PLACEMENT),
    listed("trecon_task", ["id_rt", "name"], "discovery task", DISCOVERY),
    listed("trecon_script", ["id_recon_script", "name"], "discovery script", SCRIPT),
    listed("tdiscovery_apps", ["id_app", "name"], "discovery application", SCRIPT),
    listed("tmodule_inventory", ["id_module_inventory", "name"], "inventory module",
        "Inventory that agents send returns with their next report. Elpis does not run remote inventory scripts."),
    listed("tinventory_alert", ["id", "name"], "inventory alert",
        "Add a module that reports the item, and an alert rule for it."),
    listed("tevent_alert", ["id", "name"], "event alert",
        "Rebuild it as an alert rule or a compound alert."),
    listed("tevent_response", ["id", "name"], "event response",
        "Use a notification channel, a remote session or a link in a custom field."),
    listed("tlog_alert", ["id", "name"], "log alert", LOGS),
    listed("tlog_graph_models", ["id", "title"], "log graph", LOGS),
    listed("tsesion_filter_log_viewer", ["id_filter", "id_name"], "log filter", LOGS),
    listed("tcredential_store", ["identifier", "identifier"], "stored credential",
        "Enter it again with `elpis credential add`."),
    listed("ttoken", ["id", "label"], "API 2 token",
        "Elpis does not serve that API. Move the script to /api/v1, with a new API token."),
    listed("tremote_command", ["id", "name"], "remote command",
        "Elpis does not run it. Use a remote session or a configuration management tool."),
    listed("tserver_export", ["id", "name"], "export server",
        "Add a sync remote or an export target."),
    listed("tmetaconsole_setup", ["id", "server_name"], "Metaconsole node",
        "Its configuration and history are in its own database, which is not read. Import that into a cluster of its own."),
    listed("tnetflow_filter", ["id_sg", "id_name"], "NetFlow filter", NETFLOW),
    listed("tnetflow_report", ["id_report", "id_name"], "NetFlow report", NETFLOW),
    listed("tnetwork_explorer_filter", ["id", "filter_name"], "NetFlow explorer filter", NETFLOW),
    listed("tnetwork_usage_filter", ["id", "filter_name"], "network usage filter", NETFLOW),
    listed("tipam_network", ["id", "network"], "IPAM network", IPAM),
    listed("tipam_supernet", ["id", "name"], "IPAM supernet", IPAM),
    listed("tipam_vlan", ["id", "name"], "IPAM VLAN", IPAM),
    listed("tipam_sites", ["id", "name"], "IPAM site", IPAM),
    listed("tipam_network_location", ["id", "name"], "IPAM location", IPAM),
    listed("tncm_template", ["id", "name"], "NCM template", NCM),
    listed("tncm_agent_data_template", ["id", "name"], "NCM data template", NCM),
    listed("tncm_snippet", ["id", "name"], "NCM snippet", NCM),
    listed("tncm_firmware", ["id", "name"], "NCM firmware", NCM),
    listed("tagent_filter", ["id_filter", "id_name"], "agent filter", FILTER),
    listed("tagent_custom_fields_filter", ["id", "name"], "custom field filter", FILTER),
    listed("tmonitor_filter", ["id_filter", "id_name"], "module filter", FILTER),
    listed("tevent_filter", ["id_filter", "id_name"], "event filter", FILTER),
    listed("tsesion_filter", ["id_filter", "id_name"], "audit filter", FILTER),
    listed("tgraph_analytics_filter", ["id", "filter_name"], "graph analytics filter",
        "Compare the modules in a graph, and save it."),
    listed("tcategory", ["id", "name"], "module category",
        "Tag its modules instead."),
    listed("tnews", ["id_news", "subject"], "news item",
        "If it is still current, post it with `elpis news add`."),
    listed("tlink", ["id_link", "name"], "menu link",
        "If you still need it, add it as a menu link."),
    listed("tfiles_repo", ["id", "name"], "shared file", EXTERNAL),
    listed("tevent_sound", ["id", "name"], "event sound", EXTERNAL),
    counted("ttrap", countable("stored trap"), ARCHIVE),
    counted("tsesion", countable("audit record"), ARCHIVE),
    counted("tmensajes", countable("console message"), ARCHIVE),
    counted("tevent_extended", countable("extended event record"), ARCHIVE),
    counted("tagente_datos_log4x", countable("log4x sample"), ARCHIVE),
    counted("tagente_datos_inventory", countable("inventory snapshot"), ARCHIVE),
    counted("tagent_module_inventory", countable("inventory assignment"),
        "The current inventory returns when each agent next sends it."),
    counted("tincidencia", countable("incident"),
        "Add the open ones as incidents, and keep a dump of the source database for the others."),
    counted("tnota", countable("incident note"), ARCHIVE),
    counted("tattachment", countable("incident attachment"), EXTERNAL),
    counted("tnetwork_component", countable("network component"), TEMPLATE),
    counted("tlocal_component", countable("local component"),
        "Put those that you use in the remote configuration of your agents."),
    counted("tmodule_synth", countable("synthetic module operand"),
        "Rebuild the calculations as synthetic modules."),
    counted("tmodule_relationship", countable("interface link"),
        "Draw the links on a custom map. The parents of agents are imported."),
    counted("ttrap_custom_values", countable("trap translation"),
        "Upload the vendor's MIB files, and set severities with trap rules."),
    counted("tagent_module_log", countable("log source"), LOGS),
    counted("tgis_data_status", countable("agent position"), GIS),
    counted("tgis_data_history", countable("past agent position"), ARCHIVE),
    counted("tipam_ip", countable("IPAM record"), IPAM),
    counted("tncm_agent", countable("NCM device"), NCM),
    counted("tncm_agent_data", countable("device configuration"), NCM),
    counted("tdeployment_hosts", countable("deployment target"),
        "Install agents with the command from an enrollment token."),
    counted("tagent_repository", countable("agent package"),
        "Elpis serves its own agent packages."),
    counted("tconfig_os_version", countable("end-of-support date"), EXTERNAL),
    counted("tpassword_history", countable("former password"),
        "The password history starts again. Set its length with `elpis user password-policy`."),
    counted("tprofile_view", countable("page restriction"),
        "Elpis limits permissions and groups, not pages. See the users whose grants are withheld."),
    counted("tnotification_source_user", countable("console subscription"),
        "Add an alert rule for the self-monitoring modules."),
    counted("tfavmenu_user", countable("favorite"),
        "Bookmark the pages in the browser."),
    counted("textension_translate_string", countable("custom translation"), EXTERNAL),
];
