//! Finds the settings of an external server with which a crash or a failover can lose committed data. Reading them needs
//! no privileges.

use crate::db::pool::read;
use crate::{Store, StoreError, boxed};
use sqlx::mysql::MySqlConnection;
use sqlx::{Executor, Row};
use std::collections::HashMap;

/// Milliseconds below which the timeout of semi-synchronous replication is likely to expire during an outage.
const MIN_SEMI_SYNC_TIMEOUT_MS: u64 = 3_600_000;
/// MariaDB's default. The largest single value, an attachment, has 4 MiB.
const MIN_PACKET_BYTES: u64 = 16 << 20;

const QUERIES: [&str; 2] = [
    "SHOW GLOBAL VARIABLES WHERE Variable_name LIKE 'rpl_semi_sync%' OR Variable_name IN ('innodb_flush_log_at_trx_commit', \
     'log_bin', 'sync_binlog', 'binlog_format', 'max_allowed_packet', 'group_replication_group_name', \
     'group_replication_single_primary_mode')",
    "SHOW GLOBAL STATUS LIKE 'Rpl_semi_sync%status'",
];

impl Store {
    /// Returns the server settings that endanger committed data, each with its remedy.
    #[boxed]
    pub async fn server_warnings(&self) -> Result<Vec<String>, StoreError> {
        read!(self, "reading the server's settings", |c| Ok(read_warnings(c).await?))
    }
}

pub(super) async fn read_warnings(c: &mut MySqlConnection) -> Result<Vec<String>, sqlx::Error> {
    let mut variables = HashMap::new();
    for query in QUERIES {
        for row in c.fetch_all(query).await? {
            let (name, value): (String, Option<String>) =
                (row.try_get_unchecked(0)?, row.try_get_unchecked(1)?);
            variables.insert(name.to_lowercase(), value.unwrap_or_default());
        }
    }
    Ok(warnings(&variables))
}

/// Evaluates system and status variables, by lowercase name. A variable that the server lacks causes no warning.
fn warnings(variables: &HashMap<String, String>) -> Vec<String> {
    let value = |name: &str| variables.get(name).map(String::as_str);
    let is_below = |min: u64| move |value: &str| value.parse().is_ok_and(|number: u64| number < min);
    let mut warnings = Vec::new();
    let mut check = |name: &str, is_unsafe: &dyn Fn(&str) -> bool, advice: &str| {
        if let Some(value) = value(name).filter(|value| is_unsafe(value)) {
            warnings.push(format!("{name} is {value}, so {advice}"));
        }
    };
    // MariaDB's value 3 also flushes at commit.
    check(
        "innodb_flush_log_at_trx_commit",
        &|v| matches!(v, "0" | "2"),
        "a crash can lose commits; set it to 1",
    );
    check("max_allowed_packet", &is_below(MIN_PACKET_BYTES), "large writes fail; set it to 64M");
    if value("log_bin") == Some("ON") {
        check("sync_binlog", &|v| v != "1", "a crash can lose commits; set it to 1");
        check("binlog_format", &|v| v == "STATEMENT", "writes fail; set it to ROW");
    }
    if value("group_replication_group_name").is_some_and(|name| !name.is_empty()) {
        let advice = "a failed node's writes cannot be fenced; use single-primary mode";
        check("group_replication_single_primary_mode", &|v| v == "OFF", advice);
    }
    for prefix in ["rpl_semi_sync_source", "rpl_semi_sync_master"] {
        if value(&format!("{prefix}_enabled")) != Some("ON") {
            continue;
        }
        let mut check = |suffix: &str, is_unsafe: &dyn Fn(&str) -> bool, remedy: &str| {
            check(
                &format!("{prefix}_{suffix}"),
                is_unsafe,
                &format!("a failover can lose commits; {remedy}"),
            );
        };
        check("status", &|v| v == "OFF", "reconnect a semi-synchronous replica");
        check("wait_point", &|v| v != "AFTER_SYNC", "set it to AFTER_SYNC");
        check("timeout", &is_below(MIN_SEMI_SYNC_TIMEOUT_MS), "set it to 4294967295");
        check("wait_no_replica", &|v| v == "OFF", "set it to ON");
        check("wait_no_slave", &|v| v == "OFF", "set it to ON");
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warns_only_about_settings_that_are_in_effect() {
        for (settings, expected) in [
            ("innodb_flush_log_at_trx_commit=1 log_bin=OFF sync_binlog=0 max_allowed_packet=16777216", ""),
            (
                "innodb_flush_log_at_trx_commit=2 max_allowed_packet=1024",
                "innodb_flush_log_at_trx_commit max_allowed_packet",
            ),
            ("log_bin=ON sync_binlog=100 binlog_format=STATEMENT", "sync_binlog binlog_format"),
            ("group_replication_group_name= group_replication_single_primary_mode=OFF", ""),
            (
                "group_replication_group_name=g group_replication_single_primary_mode=OFF",
                "group_replication_single_primary_mode",
            ),
            ("rpl_semi_sync_master_enabled=OFF rpl_semi_sync_master_timeout=10000", ""),
            (
                "rpl_semi_sync_master_enabled=ON rpl_semi_sync_master_wait_point=AFTER_COMMIT",
                "rpl_semi_sync_master_wait_point",
            ),
            (
                "rpl_semi_sync_source_enabled=ON rpl_semi_sync_source_status=OFF rpl_semi_sync_source_timeout=10000",
                "rpl_semi_sync_source_status rpl_semi_sync_source_timeout",
            ),
        ] {
            let pairs = settings.split(' ').filter_map(|pair| pair.split_once('='));
            let found = warnings(&pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect());
            let names: Vec<&str> = found.iter().filter_map(|warning| warning.split(' ').next()).collect();
            assert_eq!(names.join(" "), expected, "{settings}");
        }
    }
}
