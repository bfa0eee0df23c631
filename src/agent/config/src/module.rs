//! A module definition.

use std::time::Duration;

use crate::{Condition, ConditionalCommand, Crontab, EventFilter, Pattern};

/// One module block or `module_plugin` line, with its macros expanded.
#[derive(Debug, Clone, PartialEq)]
pub struct Module {
    /// Unique in the configuration, ignoring case. A plugin without `module_name` is named after its program.
    pub name: String,
    /// `module_type`, or the default for the source. With `module_absoluteinterval once`, it is already the
    /// asynchronous type. The type `log` occurs only with [`Source::Regexp`] and [`Source::EventLog`].
    pub module_type: String,
    pub description: Option<String>,
    pub source: Source,
    /// The other descriptive tokens as (XML tag, unescaped value), in report order. Does not include `name`,
    /// `description`, `type`, `module_interval`, `crontab` or `cron_interval`.
    pub tags: Vec<(&'static str, String)>,
    /// `module_interval`: run every this many agent intervals. At least 1.
    pub interval: u32,
    /// Takes precedence over `interval`.
    pub absolute_interval: Option<AbsoluteInterval>,
    pub crontab: Option<Crontab>,
    /// `None` if `module_timeout` is absent or 0: the collector's default applies.
    pub timeout: Option<Duration>,
    /// The environment variable that receives the value.
    pub save: Option<String>,
    /// The module runs only if each command's output satisfies its condition.
    pub preconditions: Vec<ConditionalCommand>,
    /// Each command runs if the module's value satisfies its condition.
    pub conditions: Vec<ConditionalCommand>,
    /// If there are any, the module is intensive, and its state is whether all of them hold.
    pub intensive_conditions: Vec<Condition>,
}

impl Module {
    /// A module with default settings.
    pub fn new(name: impl Into<String>, source: Source) -> Self {
        Self {
            name: name.into(),
            module_type: source.default_type().to_owned(),
            description: None,
            source,
            tags: Vec::new(),
            interval: 1,
            absolute_interval: None,
            crontab: None,
            timeout: None,
            save: None,
            preconditions: Vec::new(),
            conditions: Vec::new(),
            intensive_conditions: Vec::new(),
        }
    }
}

/// Where a module's value comes from.
#[derive(Debug, Clone, PartialEq)]
pub enum Source {
    /// `module_exec`: the output of a shell command.
    Exec(String),
    /// `module_plugin`: a shell command that prints XML.
    Plugin(String),
    /// `module_nagios`: a shell command that follows the Nagios plugin conventions.
    Nagios(String),
    /// `module_proc`: whether a process has exactly this command line, or on Windows this program name.
    Proc(String),
    /// `module_service`: whether this Windows service is running. On Unix, the same as [`Self::Proc`].
    Service(String),
    /// `module_cpuproc`: CPU percentage of the processes with this command line.
    CpuProc(String),
    /// `module_memproc`: resident megabytes of the processes with this command line.
    MemProc(String),
    /// `module_freedisk`: megabytes available at this mount point.
    FreeDisk(String),
    /// `module_freepercentdisk`.
    FreePercentDisk(String),
    /// `module_occupiedpercentdisk`.
    OccupiedPercentDisk(String),
    /// `module_freememory`.
    FreeMemory,
    /// `module_freepercentmemory`.
    FreePercentMemory,
    /// `module_cpuusage`.
    CpuUsage,
    /// `module_regexp` and `module_pattern`: new lines of a log file.
    Regexp { path: String, pattern: Option<Pattern> },
    /// `module_process`: the number of processes with this program name.
    Process(String),
    /// `module_systemd`: whether this unit is active.
    Systemd(String),
    /// `module_tcpcheck` and `module_port`: whether a connection succeeds.
    TcpCheck { host: String, port: u16 },
    /// `module_filesize`.
    FileSize(String),
    /// `module_fileage`.
    FileAge(String),
    /// `module_fileexists`.
    FileExists(String),
    /// `module_filecount`: the number of entries in a directory.
    FileCount(String),
    /// `module_logevent` or `module_logchannel`: new events of a Windows event log.
    EventLog(Box<EventFilter>),
    /// `module_perfcounter`: a Windows performance counter. Its cooked value is the one that Performance Monitor shows.
    PerfCounter { path: String, is_cooked: bool },
    /// `module_wmiquery` and `module_wmicolumn`: a value from each row.
    Wmi { query: String, column: String },
}

impl Source {
    /// The module type when `module_type` is absent. Pandora FMS tokens keep that agent's `generic_data`.
    fn default_type(&self) -> &'static str {
        match self {
            Self::Nagios(_) | Self::Systemd(_) | Self::TcpCheck { .. } | Self::FileExists(_) => {
                "generic_proc"
            }
            _ => "generic_data",
        }
    }
}

/// A schedule that survives restarts. A plain number in the file is already multiplied by the agent interval.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AbsoluteInterval {
    Once,
    /// Rounded up to a whole number of agent intervals.
    Every(Duration),
}
