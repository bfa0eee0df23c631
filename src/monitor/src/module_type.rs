//! Module types: their ids, their names, and the properties derived from the names (docs/reference/monitoring.md,
//! "Module types").

/// The id of a module type (`ttype_module`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
pub struct ModuleType(u16);

/// How the values of a module type are parsed, evaluated and stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueKind {
    /// A plain number.
    Numeric,
    /// A number whose default critical range is `[0, 1)`.
    Boolean,
    /// Text.
    Text,
    /// The per-second rate of a counter.
    Rate,
    /// The difference between two consecutive readings of a counter.
    Difference,
    /// The severity of a log line.
    Log,
}

const TYPES: &[(u16, &str, &str)] = &[
    (1, "generic_data", "Generic numeric"),
    (2, "generic_proc", "Generic boolean"),
    (3, "generic_data_string", "Generic text"),
    (4, "generic_data_inc", "Generic rate of a counter"),
    (5, "generic_data_inc_abs", "Generic difference of a counter"),
    (6, "remote_icmp_proc", "ICMP reachability"),
    (7, "remote_icmp", "ICMP round trip (ms)"),
    (8, "remote_tcp", "TCP numeric"),
    (9, "remote_tcp_proc", "TCP boolean"),
    (10, "remote_tcp_string", "TCP text"),
    (11, "remote_tcp_inc", "TCP rate of a counter"),
    (12, "remote_udp_proc", "UDP boolean"),
    (13, "remote_udp", "UDP numeric"),
    (14, "remote_udp_string", "UDP text"),
    (15, "remote_snmp", "SNMP numeric"),
    (16, "remote_snmp_inc", "SNMP rate of a counter"),
    (17, "remote_snmp_string", "SNMP text"),
    (18, "remote_snmp_proc", "SNMP boolean"),
    (21, "async_proc", "Asynchronous boolean"),
    (22, "async_data", "Asynchronous numeric"),
    (23, "async_string", "Asynchronous text"),
    (24, "log4x", "Log severity"),
    (25, "web_analysis", "Web analysis"),
    (30, "web_data", "Web response time (s)"),
    (31, "web_proc", "Web boolean"),
    (32, "web_content_data", "Web content, numeric"),
    (33, "web_content_string", "Web content, text"),
    (34, "remote_cmd", "Remote command, numeric"),
    (35, "remote_cmd_proc", "Remote command, boolean"),
    (36, "remote_cmd_string", "Remote command, text"),
    (37, "remote_cmd_inc", "Remote command, rate"),
    (38, "web_server_status_code_string", "Web status line"),
    (100, "keep_alive", "Keep-alive"),
];

impl ModuleType {
    /// `generic_data`, the default type.
    pub const GENERIC_DATA: ModuleType = ModuleType(1);
    /// `generic_proc`: 0 is critical.
    pub const GENERIC_PROC: ModuleType = ModuleType(2);
    /// `keep_alive`, whose values the server generates.
    pub const KEEP_ALIVE: ModuleType = ModuleType(100);

    /// Returns all known types as (type, name, description).
    pub fn all() -> impl Iterator<Item = (ModuleType, &'static str, &'static str)> {
        TYPES.iter().map(|(id, name, description)| (ModuleType(*id), *name, *description))
    }

    /// Returns the type with this id.
    pub fn from_id(id: u16) -> Option<ModuleType> {
        TYPES.iter().any(|t| t.0 == id).then_some(ModuleType(id))
    }

    /// Returns the type with this name, ignoring letter case and surrounding whitespace.
    pub fn from_name(name: &str) -> Option<ModuleType> {
        TYPES.iter().find(|t| t.1.eq_ignore_ascii_case(name.trim())).map(|t| ModuleType(t.0))
    }

    /// Returns the id in `ttype_module`.
    pub fn id(self) -> u16 {
        self.0
    }

    /// Returns the name used in agent reports.
    pub fn name(self) -> &'static str {
        TYPES.iter().find(|t| t.0 == self.0).map_or("generic_data", |t| t.1)
    }

    /// Returns the kind of values, which is derived from the type's name.
    pub fn kind(self) -> ValueKind {
        let name = self.name();
        match name {
            "log4x" => ValueKind::Log,
            "web_analysis" | "keep_alive" => ValueKind::Boolean,
            _ if name.ends_with("_string") => ValueKind::Text,
            _ if name.ends_with("_inc_abs") => ValueKind::Difference,
            _ if name.ends_with("_inc") => ValueKind::Rate,
            _ if name.ends_with("_proc") => ValueKind::Boolean,
            _ => ValueKind::Numeric,
        }
    }

    /// Returns whether values arrive at irregular times. Such modules have no unknown detection, and every
    /// sample is stored.
    pub fn is_async(self) -> bool {
        self.name().starts_with("async")
    }

    /// Returns whether this is a network check type. Modules fed by a script may also have such a type: see
    /// [`crate::Module::is_check`].
    pub fn is_network(self) -> bool {
        matches!(self.0, 6..=18)
    }
}
