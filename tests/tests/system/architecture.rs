//! Enforces the structure that `docs/ARCHITECTURE.md` describes: dependencies between crates, and check types.

use crate::support::root;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// Each crate, and the workspace crates that it may depend on.
const ALLOWED_DEPENDENCIES: &[(&str, &[&str])] = &[
    ("elpis-node-api", &[]),
    ("elpis-panics", &[]),
    ("elpis-regex", &[]),
    ("elpis-access", &[]),
    ("elpis-identity", &["elpis-tls"]),
    ("elpis-age", &[]),
    ("elpis-mib", &[]),
    ("elpis-migrations", &[]),
    ("elpis-pdf", &[]),
    ("elpis-secrets", &["elpis-age"]),
    ("elpis-monitor", &["elpis-regex"]),
    ("elpis-api", &["elpis-monitor"]),
    ("elpis-availability", &["elpis-monitor"]),
    ("elpis-derived", &["elpis-monitor"]),
    ("elpis-templates", &["elpis-monitor", "elpis-regex"]),
    ("elpis-discovery", &["elpis-monitor", "elpis-probe", "elpis-templates"]),
    ("elpis-export", &["elpis-panics", "elpis-monitor", "elpis-tentacle", "elpis-tls"]),
    ("elpis-tls", &["elpis-node-api"]),
    ("elpis-tentacle", &["elpis-node-api", "elpis-tls"]),
    ("elpis-tentacle-cli", &["elpis-panics", "elpis-tentacle"]),
    ("elpis-cluster-core", &["elpis-node-api"]),
    ("elpis-cluster", &["elpis-cluster-core", "elpis-node-api", "elpis-tls"]),
    ("elpis-appliance", &["elpis-node-api", "elpis-cluster"]),
    ("elpis-sim", &["elpis-cluster", "elpis-node-api"]),
    ("elpis-database", &["elpis-age", "elpis-cluster", "elpis-node-api", "elpis-secrets", "elpis-tls"]),
    ("elpis-vip", &["elpis-node-api"]),
    ("elpis-log-forwarder", &["elpis-node-api", "elpis-tls"]),
    ("elpis-agentxml", &["elpis-monitor"]),
    (
        "elpis-store",
        &[
            "elpis-access",
            "elpis-age",
            "elpis-agent-protocol",
            "elpis-monitor",
            "elpis-regex",
            "elpis-remote-protocol",
            "elpis-migrations",
            "elpis-secrets",
            "elpis-derived",
            "elpis-templates",
        ],
    ),
    ("elpis-probe", &["elpis-panics", "elpis-monitor", "elpis-regex", "elpis-tls"]),
    ("elpis-source-api", &["elpis-monitor"]),
    ("elpis-sources", &["elpis-node-api", "elpis-monitor", "elpis-source-api", "elpis-probe"]),
    ("elpis-command-runner", &[]),
    ("elpis-trap-server", &["elpis-monitor"]),
    ("elpis-plugin-server", &["elpis-monitor"]),
    ("elpis-remote-protocol", &[]),
    ("elpis-remote-gateway", &["elpis-remote-protocol", "elpis-tls"]),
    ("elpis-browser-libraries", &[]),
    ("elpis-test-devices", &[]),
    ("elpis-notify", &["elpis-panics", "elpis-monitor", "elpis-tls", "elpis-command-runner"]),
    (
        "elpis-worker",
        &[
            "elpis-panics",
            "elpis-templates",
            "elpis-derived",
            "elpis-discovery",
            "elpis-export",
            "elpis-probe",
            "elpis-mib",
            "elpis-trap-server",
            "elpis-log-forwarder",
            "elpis-node-api",
            "elpis-monitor",
            "elpis-store",
            "elpis-notify",
            "elpis-command-runner",
            "elpis-source-api",
            "elpis-agentxml",
            "elpis-tentacle",
        ],
    ),
    (
        "elpis-data-server",
        &[
            "elpis-availability",
            "elpis-agent-protocol",
            "elpis-node-api",
            "elpis-monitor",
            "elpis-regex",
            "elpis-source-api",
            "elpis-agentxml",
            "elpis-tentacle",
            "elpis-store",
        ],
    ),
    (
        "elpis-console",
        &[
            "elpis-templates",
            "elpis-derived",
            "elpis-discovery",
            "elpis-export",
            "elpis-availability",
            "elpis-mib",
            "elpis-log-forwarder",
            "elpis-access",
            "elpis-identity",
            "elpis-age",
            "elpis-agent-config",
            "elpis-agentxml",
            "elpis-agent-protocol",
            "elpis-api",
            "elpis-tentacle",
            "elpis-command-runner",
            "elpis-node-api",
            "elpis-monitor",
            "elpis-probe",
            "elpis-regex",
            "elpis-remote-protocol",
            "elpis-browser-libraries",
            "elpis-console-assets",
            "elpis-pdf",
            "elpis-store",
            "elpis-tls",
        ],
    ),
    ("elpis-console-assets", &[]),
    ("elpis", &["elpis-cli", "elpis-console-assets"]),
    (
        "elpis-cli",
        &[
            "elpis-panics",
            "elpis-mib",
            "elpis-api",
            "elpis-node-api",
            "elpis-monitor",
            "elpis-tls",
            "elpis-vip",
            "elpis-log-forwarder",
            "elpis-command-runner",
            "elpis-agentxml",
            "elpis-tentacle",
            "elpis-tentacle-cli",
            "elpis-trap-server",
            "elpis-plugin-server",
            "elpis-remote-gateway",
            "elpis-store",
            "elpis-probe",
            "elpis-source-api",
            "elpis-data-server",
            "elpis-sources",
            "elpis-worker",
            "elpis-console",
            "elpis-cluster",
            "elpis-database",
            "elpis-appliance",
        ],
    ),
    ("elpis-agent-config", &[]),
    ("elpis-agent-protocol", &[]),
    ("elpis-agent-system", &[]),
    ("elpis-agent-collector", &["elpis-agent-config", "elpis-agent-system"]),
    (
        "elpis-agent",
        &[
            "elpis-panics",
            "elpis-agent-config",
            "elpis-agent-protocol",
            "elpis-agent-system",
            "elpis-agent-collector",
        ],
    ),
    ("elpis-system-tests", &["elpis-store"]),
    ("elpis-appliance-tests", &[]),
];

/// External libraries, and the only crates that may depend on them.
const RESTRICTED_LIBRARIES: &[(&str, &[&str])] = &[
    ("openraft", &["elpis-cluster", "elpis-sim"]),
    ("rtnetlink", &["elpis-vip"]),
    ("redb", &["elpis-cluster", "elpis-sim"]),
    ("sqlx", &["elpis-store", "elpis-database"]),
    ("async-snmp", &["elpis-probe", "elpis-trap-server", "elpis-notify"]),
    ("quick-xml", &["elpis-agentxml", "elpis-agent-collector"]),
    ("axum", &["elpis-console"]),
    ("krilla", &["elpis-pdf"]),
    ("lettre", &["elpis-notify"]),
    ("maud", &["elpis-console"]),
    ("ratatui", &["elpis-appliance", "elpis-cli"]),
    ("schemars", &["elpis-api"]),
    ("systemd", &["elpis-cli"]),
];

#[test]
fn crates_use_only_allowed_dependencies() {
    let root = root();
    let mut manifests = Vec::from(
        [
            "appliance",
            "cluster",
            "cluster/core",
            "cluster/sim",
            "migrations",
            "src/elpis/bin",
            "tests",
            "tests/appliance",
        ]
        .map(|part| root.join(part).join("Cargo.toml")),
    );
    manifests
        .extend(std::fs::read_dir(root.join("src")).unwrap().map(|e| e.unwrap().path().join("Cargo.toml")));
    let allowed: BTreeMap<&str, &[&str]> = ALLOWED_DEPENDENCIES.iter().copied().collect();
    for path in manifests {
        let manifest: toml::Table = std::fs::read_to_string(&path).unwrap().parse().unwrap();
        let name = manifest["package"]["name"].as_str().unwrap().to_owned();
        let permitted = allowed
            .get(name.as_str())
            .unwrap_or_else(|| panic!("{name} has no entry in ALLOWED_DEPENDENCIES"));
        let dependencies =
            manifest.get("dependencies").and_then(|d| d.as_table()).cloned().unwrap_or_default();
        for dependency in dependencies.keys() {
            if dependency.starts_with("elpis") {
                assert!(permitted.contains(&dependency.as_str()), "{name} must not depend on {dependency}");
            }
            if let Some((_, owners)) = RESTRICTED_LIBRARIES.iter().find(|(library, _)| library == dependency)
            {
                assert!(owners.contains(&name.as_str()), "only {owners:?} may depend on {dependency}");
            }
        }
    }
}

fn rust_files(path: &Path) -> Vec<PathBuf> {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flat_map(|entry| rust_files(&entry.unwrap().path())).collect(),
        Err(_) if path.extension().is_some_and(|extension| extension == "rs") => vec![path.to_owned()],
        Err(_) => Vec::new(),
    }
}

/// DNS checks stand for any further type: they work everywhere, although only two registries refer to them.
#[test]
fn a_check_type_needs_only_its_settings_its_probe_and_their_registration() {
    let source = root().join("src");
    let mut users = Vec::new();
    for path in rust_files(&source) {
        let name = path.strip_prefix(&source).unwrap().to_str().unwrap().to_owned();
        let text = std::fs::read_to_string(&path).unwrap();
        let code = text.split("#[cfg(test)]").next().unwrap();
        let is_own = name.starts_with("domain/monitor/src/check/dns")
            || name.starts_with("integrations/probe/src/dns");
        // Discovery looks up host names with a DNS check, which is a use of the type and not part of its integration.
        if !is_own
            && !name.starts_with("integrations/discovery/")
            && !name.contains("/tests")
            && ["dns::", "remote_dns"].iter().any(|word| code.contains(word))
        {
            users.push((name, code.matches("dns::").count()));
        }
    }
    users.sort();
    assert_eq!(
        users,
        [("domain/monitor/src/check.rs".to_owned(), 1), ("integrations/probe/src/lib.rs".to_owned(), 1)]
    );
}

/// An unboxed `async fn` is compiled again in every crate that awaits it.
#[test]
fn the_stores_public_futures_are_boxed() {
    let mut unboxed = Vec::new();
    for path in rust_files(&root().join("src/store/src")) {
        let text = std::fs::read_to_string(path).unwrap();
        for (previous, line) in text.lines().zip(text.lines().skip(1)) {
            let name = line.trim().strip_prefix("pub async fn ").and_then(|rest| rest.split('(').next());
            // A generic function is compiled in its callers anyway.
            unboxed.extend(
                name.filter(|name| !name.contains('<') && !previous.ends_with("boxed]")).map(str::to_owned),
            );
        }
    }
    unboxed.sort();
    assert_eq!(unboxed, ["commit", "released_reports"], "add #[boxed] to the others");
}

#[test]
fn no_library_embeds_the_manual_styles_or_scripts() {
    let embeds_asset = |line: &str| {
        line.contains("include_str!") && ["/web/", "/docs/"].iter().any(|part| line.contains(part))
    };
    let mut files = rust_files(&root().join("src"));
    files.retain(|path| std::fs::read_to_string(path).unwrap().lines().any(embeds_asset));
    assert!(files.is_empty(), "use elpis-console-assets in {files:?}");
}
