//! The names of all known tokens, remedies for the unsupported ones, and suggestions for misspelled ones.

use crate::lines::Line;

/// Supported global tokens that take one value, other than server tokens and custom fields.
#[rustfmt::skip]
pub(crate) const GLOBAL: &[&str] = &[
    "address", "agent_alias", "agent_alias_cmd", "agent_mode", "agent_name", "agent_name_cmd", "agent_threads",
    "altitude", "autotime", "cron_mode", "custom_id", "debug", "default_modules", "delayed_startup",
    "description", "encoding", "group", "group_id", "group_password",
    "ignore_interfaces", "ignore_mounts", "ignore_services", "intensive_interval", "interval",
    "latitude", "logfile", "logrotate", "logsize", "longitude", "pandora_nice", "pandora_user",
    "parent_agent_name", "position_description", "remote_config", "secondary_groups", "secondary_mode",
    "standby", "temporal", "temporal_max_files", "temporal_max_size", "temporal_min_size", "timezone_offset",
    "update_key", "url_address", "xml_buffer",
];

/// The tokens of [`GLOBAL`] that a remote configuration can set.
#[rustfmt::skip]
const REMOTE: &[&str] = &[
    "address", "agent_alias", "agent_alias_cmd", "agent_mode", "agent_threads", "altitude", "custom_id", "debug",
    "default_modules", "description", "ignore_interfaces", "ignore_mounts", "ignore_services", "intensive_interval",
    "interval", "latitude", "longitude", "parent_agent_name", "position_description", "standby", "url_address",
];

/// Whether only the agent's own file can set `token`.
pub(crate) fn is_local_only(token: &str) -> bool {
    token == "include"
        || SERVER.contains(&token.strip_prefix("secondary_").unwrap_or(token))
        || (GLOBAL.contains(&token) && !REMOTE.contains(&token))
}

/// Tokens that also exist with the prefix `secondary_`.
#[rustfmt::skip]
pub(crate) const SERVER: &[&str] = &[
    "server_ca", "server_ip", "server_opts", "server_path", "server_pin", "server_port", "server_pwd",
    "server_ssl", "server_user", "transfer_mode", "transfer_timeout",
];

/// Tokens that say what a module runs.
#[rustfmt::skip]
pub(crate) const SOURCES: &[&str] = &[
    "module_cpuproc", "module_cpuusage", "module_exec", "module_fileage", "module_filecount",
    "module_fileexists", "module_filesize", "module_freedisk", "module_freememory", "module_freepercentdisk",
    "module_freepercentmemory", "module_logchannel", "module_logevent", "module_memproc", "module_nagios",
    "module_occupiedpercentdisk", "module_perfcounter", "module_plugin", "module_proc", "module_process",
    "module_regexp", "module_service", "module_systemd", "module_tcpcheck", "module_wmiquery",
];

const EVENT_SOURCES: &[&str] = &["module_logevent", "module_logchannel"];

/// Tokens that apply only to some sources, and those sources.
pub(crate) const OPTIONS: &[(&str, &[&str])] = &[
    ("module_application", EVENT_SOURCES),
    ("module_cooked", &["module_perfcounter"]),
    ("module_eventcode", EVENT_SOURCES),
    ("module_eventtype", EVENT_SOURCES),
    ("module_pattern", &["module_regexp", "module_logevent", "module_logchannel"]),
    ("module_port", &["module_tcpcheck"]),
    ("module_source", EVENT_SOURCES),
    ("module_wmicolumn", &["module_wmiquery"]),
];

/// The other module tokens that the agent interprets itself.
#[rustfmt::skip]
pub(crate) const CONTROL: &[&str] = &[
    "module_absoluteinterval", "module_condition", "module_crontab", "module_description",
    "module_intensive_condition", "module_interval", "module_name", "module_precondition", "module_save",
    "module_timeout", "module_type",
];

const STRUCTURE: &[&str] = &["file_collection", "include", "module_begin", "module_end"];

/// The values that a descriptive token accepts.
#[derive(Clone, Copy)]
pub(crate) enum Format {
    Text,
    Decimal,
    Count,
    Flag,
}

/// Descriptive tokens and their XML tags, in report order.
pub(crate) const DESCRIPTIVE: &[(&str, &str, Format)] = &[
    ("module_min", "min", Format::Decimal),
    ("module_max", "max", Format::Decimal),
    ("module_postprocess", "post_process", Format::Decimal),
    ("module_min_critical", "min_critical", Format::Decimal),
    ("module_max_critical", "max_critical", Format::Decimal),
    ("module_min_warning", "min_warning", Format::Decimal),
    ("module_max_warning", "max_warning", Format::Decimal),
    ("module_disabled", "disabled", Format::Flag),
    ("module_min_ff_event", "min_ff_event", Format::Count),
    ("module_unit", "unit", Format::Text),
    ("module_group", "module_group", Format::Text),
    ("module_custom_id", "custom_id", Format::Text),
    ("module_str_warning", "str_warning", Format::Text),
    ("module_str_critical", "str_critical", Format::Text),
    ("module_critical_instructions", "critical_instructions", Format::Text),
    ("module_warning_instructions", "warning_instructions", Format::Text),
    ("module_unknown_instructions", "unknown_instructions", Format::Text),
    ("module_tags", "tags", Format::Text),
    ("module_critical_inverse", "critical_inverse", Format::Flag),
    ("module_warning_inverse", "warning_inverse", Format::Flag),
    ("module_quiet", "quiet", Format::Flag),
    ("module_ff_interval", "module_ff_interval", Format::Count),
    ("module_alert_template", "alert_template", Format::Text),
    ("module_min_ff_event_normal", "min_ff_event_normal", Format::Count),
    ("module_min_ff_event_warning", "min_ff_event_warning", Format::Count),
    ("module_min_ff_event_critical", "min_ff_event_critical", Format::Count),
    ("module_ff_timeout", "ff_timeout", Format::Count),
    ("module_each_ff", "each_ff", Format::Flag),
    ("module_ff_type", "ff_type", Format::Count),
];

/// Module types that the server knows, and `log`.
#[rustfmt::skip]
pub(crate) const MODULE_TYPES: &[&str] = &[
    "generic_data", "generic_proc", "generic_data_string", "generic_data_inc", "generic_data_inc_abs",
    "async_data", "async_proc", "async_string", "keep_alive", "log", "log4x", "remote_icmp", "remote_icmp_proc",
    "remote_tcp", "remote_tcp_proc", "remote_tcp_string", "remote_tcp_inc", "remote_snmp", "remote_snmp_proc",
    "remote_snmp_string", "remote_snmp_inc", "remote_cmd", "remote_cmd_proc", "remote_cmd_string",
    "remote_cmd_inc", "web_analysis", "web_data", "web_proc", "web_content_data", "web_content_string",
    "web_server_status_code_string",
];

/// A feature of the Pandora FMS agent that this agent lacks.
pub(crate) struct Unsupported {
    /// The token that turns the feature on. While it is off, the feature's tokens need no warning.
    pub(crate) switch: Option<&'static str>,
    pub(crate) tokens: &'static [&'static str],
    pub(crate) remedy: &'static str,
}

impl Unsupported {
    pub(crate) fn message(&self, line: &Line<'_>) -> String {
        format!("`{}` is not supported and has no effect: {}", line.name(), self.remedy)
    }
}

#[rustfmt::skip]
const UNSUPPORTED: &[Unsupported] = &[
    Unsupported {
        switch: Some("udp_server"),
        tokens: &["udp_server", "udp_server_port", "udp_server_auth_address"],
        remedy: "the agent listens on no port; use `elpis-agent run --once` for an immediate report",
    },
    Unsupported {
        switch: Some("proxy_mode"),
        tokens: &["proxy_mode", "proxy_address", "proxy_port", "proxy_max_connection", "proxy_timeout"],
        remedy: "the agent listens on no port; run a separate Tentacle relay",
    },
    Unsupported {
        switch: Some("remote_config"),
        tokens: &["server_path_md5", "server_path_conf", "server_path_zip", "server_path_ref"],
        remedy: "an enrolled agent gets its configuration from the cluster; remove the line",
    },
    Unsupported {
        switch: None,
        tokens: &["broker_agent"],
        remedy: "run a second agent with its own configuration file and state directory",
    },
    Unsupported {
        switch: None,
        tokens: &["cmd_file"],
        remedy: "the agent downloads no commands; use `module_exec` with `module_absoluteinterval once`",
    },
    Unsupported { switch: None, tokens: &["gis_exec"], remedy: "set `latitude`, `longitude` and `altitude`" },
    Unsupported {
        switch: None,
        tokens: &["ehorus_conf"],
        remedy: "remove it, or put the key in a custom field named eHorusID",
    },
    Unsupported {
        switch: None,
        tokens: &["pandora_exec"],
        remedy: "the agent enforces `module_timeout` itself; remove the line",
    },
    Unsupported {
        switch: None,
        tokens: &["transfer_mode_user"],
        remedy: "reports belong to the agent's user; give the server's user access to `server_path`",
    },
    Unsupported {
        switch: None,
        tokens: &["module_proc_cmd", "module_freedisk_cmd"],
        remedy: "the agent reads processes and file systems directly; use `module_exec` to run your own command",
    },
    Unsupported {
        switch: None,
        tokens: &["startup_delay"],
        remedy: "it belongs to the Pandora FMS agent for Windows; use `delayed_startup`",
    },
    Unsupported {
        switch: None,
        tokens: &["module_exec_powershell"],
        remedy: "on Windows, use `module_exec powershell -NoProfile -Command`",
    },
    Unsupported {
        switch: None,
        tokens: &["module_native_encoding"],
        remedy: "on Windows, the agent detects UTF-8, UTF-16 and the OEM code page itself; remove the line",
    },
    Unsupported {
        switch: None,
        tokens: &[
            "module_advanced_options", "module_async", "module_inventory", "module_noseekeof", "module_odbc",
            "module_odbc_query", "module_ping", "module_ping_count", "module_ping_timeout", "module_retries",
            "module_retrydelay", "module_snmp_agent", "module_snmp_community", "module_snmp_oid",
            "module_snmpget", "module_snmpversion", "module_start_command", "module_startdelay",
            "module_user_session", "module_wait_timeout", "module_watchdog",
        ],
        remedy: "it belongs to the Pandora FMS agent for Windows; remove it, or use `module_exec` or `module_condition`",
    },
];

/// The unsupported feature that `token` belongs to.
pub(crate) fn unsupported(token: &str) -> Option<&'static Unsupported> {
    let is_udp_command =
        token.starts_with("process_") && (token.ends_with("_start") || token.ends_with("_stop"));
    let token = if is_udp_command { "udp_server" } else { token };
    UNSUPPORTED.iter().find(|feature| feature.tokens.contains(&token))
}

/// Whether `token` is supported inside a module block.
pub(crate) fn is_module_token(token: &str) -> bool {
    SOURCES.contains(&token)
        || CONTROL.contains(&token)
        || OPTIONS.iter().any(|(name, _)| *name == token)
        || DESCRIPTIVE.iter().any(|(name, ..)| *name == token)
        || token.starts_with("module_macro")
}

/// Every supported and unsupported token with a fixed name, without the `secondary_` server tokens.
fn all() -> impl Iterator<Item = &'static str> {
    [GLOBAL, SERVER, SOURCES, CONTROL, STRUCTURE]
        .into_iter()
        .chain(UNSUPPORTED.iter().map(|feature| feature.tokens))
        .flatten()
        .copied()
        .chain(OPTIONS.iter().map(|(token, _)| *token))
        .chain(DESCRIPTIVE.iter().map(|(token, ..)| *token))
}

/// The warning for a line whose token is unknown.
pub(crate) fn unknown(line: &Line<'_>) -> String {
    let name = line.name();
    let secondary = || {
        let token = nearest(name.strip_prefix("secondary_")?, SERVER.iter().copied())?;
        Some(format!("secondary_{token}"))
    };
    match nearest(name, all()).map(str::to_owned).or_else(secondary) {
        Some(token) if token == name => {
            format!("the line is ignored; put a space between `{token}` and its value")
        }
        Some(token) => format!("unknown token `{name}` is ignored; did you mean `{token}`?"),
        None if name == line.token && !line.value.is_empty() => {
            format!("unknown token `{name}` is ignored; correct or remove it")
        }
        // A lone word could be a password that was wrapped onto its own line.
        None => "the line does not start with a known token and is ignored; correct or remove it".to_owned(),
    }
}

/// The candidate that `word` is most likely a misspelling of.
pub(crate) fn nearest<'a>(word: &str, candidates: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let word = word.to_ascii_lowercase();
    let limit = if word.len() < 5 { 1 } else { 2 };
    candidates
        .filter(|candidate| candidate.len().abs_diff(word.len()) <= limit)
        .map(|candidate| (strsim::levenshtein(&word, &candidate.to_ascii_lowercase()), candidate))
        .filter(|(distance, _)| *distance <= limit)
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, candidate)| candidate)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_reference_page_lists_every_token() {
        let page = std::fs::read_to_string("../../../docs/reference/agent-configuration.md").unwrap();
        let missing: Vec<_> = super::all()
            .filter(|token| !page.contains(&format!("`{token}`")) && !page.contains(&format!("`{token} ")))
            .collect();
        assert!(missing.is_empty(), "undocumented: {missing:?}");
    }
}
