//! PURE: Chooses the modules for the graphs of a host's resources. It knows the names that the Elpis and Pandora FMS
//! agents, the shipped templates and the exporters' rules use.

use elpis_i18n::tr;
use elpis_monitor::format::{ellipsize, natural_cmp};
use elpis_monitor::{Module, ValueKind};
use elpis_store::{ModuleRow, severity_rank};
use std::collections::BTreeMap;

const MAX_SERIES: usize = 4;
/// `hrStorageUsed`, whose modules are named after their file systems.
const STORAGE_USED: &str = "1.3.6.1.2.1.25.2.3.1.6";

/// In display order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Resource {
    Cpu,
    Memory,
    DiskSpace,
    Network,
    DiskLatency,
    DiskThroughput,
}

impl Resource {
    fn of(module: &Module) -> Option<Resource> {
        let name = module.name.to_lowercase().replace('_', " ");
        // The modules of an exporter start with the name of its check.
        let name = name.split_once(": ").map_or(name.as_str(), |(_, own)| own);
        let starts = |prefixes: &[&str]| prefixes.iter().any(|prefix| name.starts_with(prefix));
        let is_storage = module.check.as_ref().is_some_and(|check| check.oid.contains(STORAGE_USED));
        let is_share = matches!(module.unit.as_str(), "%" | "");
        let is_rate = ["bit/s", "B/s", "bps"].iter().any(|unit| module.unit.ends_with(unit));
        [
            (Resource::Cpu, is_share && starts(&["cpu", "i/o wait"]) && !name.contains("temp")),
            (Resource::Memory, starts(&["memory", "swap", "physical memory", "virtual memory"])),
            (Resource::DiskLatency, starts(&["disk latency"])),
            (Resource::DiskThroughput, starts(&["disk read", "disk write"])),
            (Resource::DiskSpace, is_storage || is_share && starts(&["disk us", "diskused", "disk /"])),
            (Resource::Network, is_rate || starts(&["network usage"])),
        ]
        .into_iter()
        .find_map(|(resource, matches)| matches.then_some(resource))
    }

    fn label(self) -> &'static str {
        match self {
            Resource::Cpu => "CPU",
            Resource::Memory => "Memory",
            Resource::DiskSpace => "Disk space",
            Resource::Network => "Network",
            Resource::DiskLatency => "Disk latency",
            Resource::DiskThroughput => "Disk throughput",
        }
    }
}

/// The modules of one graph.
pub(super) struct Card<'a> {
    pub(super) resource: Resource,
    pub(super) title: String,
    pub(super) rows: Vec<&'a ModuleRow>,
}

pub(super) fn cards(modules: &[ModuleRow]) -> Vec<Card<'_>> {
    let is_measurement = |module: &Module| {
        !module.disabled
            && !module.is_derived
            && !module.is_text()
            && module.module_type.kind() != ValueKind::Boolean
    };
    let mut groups = BTreeMap::<Resource, Vec<&ModuleRow>>::new();
    for row in modules.iter().filter(|row| is_measurement(&row.module)) {
        if let Some(resource) = Resource::of(&row.module) {
            groups.entry(resource).or_default().push(row);
        }
    }
    groups.into_iter().map(|(resource, rows)| card(resource, rows)).collect()
}

/// Keeps the modules that exceed a threshold or have the highest values, of one unit, preferably percent.
fn card(resource: Resource, mut rows: Vec<&ModuleRow>) -> Card<'_> {
    let total = rows.len();
    let unit = rows.iter().map(|row| row.module.unit.clone()).max_by_key(|unit| (unit == "%", unit.clone()));
    rows.retain(|row| Some(&row.module.unit) == unit.as_ref());
    let rank =
        |row: &ModuleRow| severity_rank(row.state.status).min(severity_rank(elpis_monitor::Status::Unknown));
    let value = |row: &ModuleRow| row.state.data.parse::<f64>().unwrap_or(f64::MIN);
    rows.sort_by(|a, b| rank(a).cmp(&rank(b)).then(value(b).total_cmp(&value(a))));
    rows.truncate(MAX_SERIES);
    // A series keeps its colour when the values change.
    rows.sort_by(|a, b| natural_cmp(&a.module.name, &b.module.name));
    let label = tr(resource.label());
    let title = match rows[..] {
        // A single series may be the idle or the free share.
        [only] => ellipsize(&only.module.name, 80),
        _ if rows.len() < total => tr!("{label} (top {} of {total})", rows.len()),
        _ => label.to_owned(),
    };
    Card { resource, title, rows }
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_monitor::check::definition::parse;

    #[test]
    fn recognises_the_modules_of_agents_templates_and_exporters() {
        for (name, unit, oid, expected) in [
            ("I/O wait", "%", "1.3", Some(Resource::Cpu)),
            ("Node: CPU usage", "%", "1.3", Some(Resource::Cpu)),
            ("CPU fan", "rpm", "1.3", None),
            ("Memory_Used", "%", "1.3", Some(Resource::Memory)),
            ("Physical memory used", "%", STORAGE_USED, Some(Resource::Memory)),
            ("/var used", "%", STORAGE_USED, Some(Resource::DiskSpace)),
            ("DiskUsed_C:", "%", "1.3", Some(Resource::DiskSpace)),
            ("Disk read sda", "B/s", "1.3", Some(Resource::DiskThroughput)),
            ("Network in eth0", "B/s", "1.3", Some(Resource::Network)),
            ("Network_Usage_Bytes", "bytes/sec", "1.3", Some(Resource::Network)),
            ("Requests", "/s", "1.3", None),
        ] {
            let module =
                Module { unit: unit.to_owned(), ..parse(&format!("snmp h {oid}"), Some(name), 0).unwrap() };
            assert_eq!(Resource::of(&module), expected, "{name}");
        }
    }
}
