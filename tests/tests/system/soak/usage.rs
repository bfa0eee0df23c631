//! Tracks memory, file descriptors and row counts.

use crate::support::dev::DevCluster;
use std::collections::BTreeMap;

/// The tables that keep every row of the run: for its verification, or because their retention is not shortened.
const RETAINED: [&str; 7] =
    ["taudit", "taudit_chain", "taudit_head", "tmessage", "tsample_block", "tstatus_change", "ttrap"];

/// The measurements of each round, with the growth that counts as noise, by name.
#[derive(Default)]
pub(super) struct Usage(BTreeMap<String, (u64, Vec<u64>)>);

impl Usage {
    fn add(&mut self, name: String, noise: u64, value: u64) {
        self.0.entry(name).or_insert((noise, Vec::new())).1.push(value);
    }

    pub(super) fn measure(&mut self, dev: &DevCluster) {
        // A primary has many more connections, so the two roles are compared separately.
        let is_primary = dev.json(&["cluster", "status"])["database"]["primary"] == "n3";
        let role = if is_primary { "the primary's node" } else { "a replica's node" };
        for line in dev.run(&["dev", "env"]).lines() {
            let Some((name, pid)) = line.strip_prefix("ELPIS_PID_").and_then(|line| line.split_once("_3="))
            else {
                continue;
            };
            let process = format!("/proc/{}", pid.trim_matches('\''));
            let status = std::fs::read_to_string(format!("{process}/status")).unwrap();
            let memory = status
                .lines()
                .find_map(|line| line.strip_prefix("RssAnon:")?.split_whitespace().next())
                .unwrap();
            self.add(format!("KiB of {name} on {role}"), 4096, memory.parse().unwrap());
            self.add(
                format!("descriptors of {name} on {role}"),
                20,
                std::fs::read_dir(format!("{process}/fd")).unwrap().count() as u64,
            );
        }
        let tables = dev.sql("SELECT table_name FROM information_schema.tables WHERE table_schema=DATABASE() AND table_type='BASE TABLE'",
        );
        let tables = tables.iter().filter(|table| !RETAINED.contains(&table.as_str()));
        for row in dev.sql(
            &Vec::from_iter(tables.map(|table| format!("SELECT '{table}', COUNT(*) FROM {table};"))).concat(),
        ) {
            let (table, rows) = row.split_once('\t').unwrap();
            self.add(format!("rows of {table}"), 100, rows.parse().unwrap());
        }
    }

    /// Describes what stayed higher throughout the last quarter of the run than it ever was in the first half.
    pub(super) fn growth(&self) -> Vec<String> {
        let mut growing = Vec::new();
        for (name, (noise, values)) in &self.0 {
            let before = values[..values.len().div_ceil(2)].iter().max().unwrap();
            let after = values[values.len() * 3 / 4..].iter().min().unwrap();
            if after > noise {
                println!("{name}: {values:?}");
            }
            growing.extend(
                (*after > before + before / 5 + noise)
                    .then(|| format!("{name} grew from {before} to {after}")),
            );
        }
        growing
    }
}
