//! Enforces the structure that `docs/ARCHITECTURE.md` describes: dependencies between crates, and check types.

mod imports;

use crate::support::{cargo_packages, root};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The directories of the crates. A crate may depend on those of its own group and of the groups before it.
const GROUPS: &[&str] = &[
    "src/lib",
    "src/domain",
    "src/protocols",
    "src/integrations",
    "src/agent",
    "migrations",
    "src/store",
    "cluster",
    "appliance",
    "src/services",
    "src/console",
    "src/elpis",
    "tests",
];

/// Crates, and the only ones of the product that may depend on them. A name may end with a wildcard.
const RESTRICTED_CRATES: &[(&str, &[&str])] = &[
    // The other services have no database account.
    (
        "elpis-store",
        &[
            "elpis-data-server",
            "elpis-worker",
            "elpis-reports",
            "elpis-console*",
            "elpis-cli*",
            "elpis-appliance-commands",
            "elpis-dev",
        ],
    ),
    // Services learn the cluster's decisions from node.sock.
    ("elpis-cluster", &["elpis-appliance*", "elpis-database", "elpis-sim", "elpis-cli*", "elpis-dev"]),
    // The data server decides by itself which node reaches a check's target.
    ("elpis-cluster-core", &["elpis-cluster", "elpis-data-server"]),
    ("elpis-sim", &[]),
    // Services are separate processes. The worker uses the trap server's side of their protocol.
    ("elpis-data-server", &["elpis-cli"]),
    ("elpis-database", &["elpis-cli", "elpis-appliance-commands", "elpis-dev"]),
    ("elpis-plugin-server", &["elpis-cli"]),
    ("elpis-remote-gateway", &["elpis-poller", "elpis-cli"]),
    ("elpis-poller", &["elpis-cli"]),
    ("elpis-sources", &["elpis-poller", "elpis-cli"]),
    (
        "elpis-trap-server",
        &["elpis-worker", "elpis-poller", "elpis-console-collection", "elpis-cli", "elpis-dev"],
    ),
    ("elpis-vip", &["elpis-cli"]),
    ("elpis-worker", &["elpis-cli"]),
    // The commands build side by side, on one client.
    ("elpis-client", &["elpis-appliance-commands", "elpis-dev", "elpis-cli"]),
    ("elpis-appliance-commands", &["elpis-cli"]),
    ("elpis-dev", &["elpis-cli"]),
];

/// Crates that must stay pure or small, and the only ones of the product that they may depend on.
const LIMITED_CRATES: &[(&str, &[&str])] = &[
    ("elpis-agent-protocol", &[]),
    ("elpis-cluster-core", &["elpis-node-api"]),
    ("elpis-metrics", &["elpis-regex"]),
    ("elpis-monitor", &["elpis-i18n", "elpis-metrics", "elpis-regex", "elpis-text"]),
    ("elpis-panics", &[]),
    ("elpis-reports", &["elpis-api", "elpis-availability", "elpis-i18n", "elpis-monitor", "elpis-store"]),
    ("elpis-self-update", &["elpis-agent-protocol"]),
    ("elpis-text", &[]),
];

/// The software agent is small because its crates use only each other and these.
const AGENT_DEPENDENCIES: &[&str] =
    &["elpis-agent-protocol", "elpis-panics", "elpis-self-update", "elpis-text"];

/// External libraries, and the only crates that may depend on them.
const RESTRICTED_LIBRARIES: &[(&str, &[&str])] = &[
    ("openraft", &["elpis-cluster", "elpis-sim"]),
    ("rtnetlink", &["elpis-vip"]),
    ("redb", &["elpis-cluster", "elpis-sim"]),
    ("sqlx", &["elpis-store", "elpis-database", "elpis-pandora-reader"]),
    ("async-snmp", &["elpis-snmp", "elpis-probe", "elpis-trap-server", "elpis-notify"]),
    ("quick-xml", &["elpis-agentxml", "elpis-agent-collector"]),
    ("axum", &["elpis-console*"]),
    ("krilla", &["elpis-pdf"]),
    ("lettre", &["elpis-notify"]),
    ("maud", &["elpis-console*"]),
    ("openssl", &["elpis-probe"]),
    ("tokio-openssl", &["elpis-probe"]),
    ("ratatui", &["elpis-appliance*", "elpis-client"]),
    ("schemars", &["elpis-api"]),
    ("systemd", &["elpis-cli"]),
];

struct Crate {
    /// The index in [`GROUPS`].
    group: usize,
    /// The names of its dependencies, without those for tests.
    dependencies: Vec<String>,
}

fn workspace_crates() -> BTreeMap<String, Crate> {
    let root = root();
    let read = |package: &Value| {
        let manifest = Path::new(package["manifest_path"].as_str().unwrap()).strip_prefix(&root).unwrap();
        let group = GROUPS.iter().position(|group| manifest.starts_with(group));
        let dependencies =
            package["dependencies"].as_array().unwrap().iter().filter(|found| found["kind"] != "dev");
        let name = |package: &Value| package["name"].as_str().unwrap().to_owned();
        let group = group.unwrap_or_else(|| panic!("{} is in no group", manifest.display()));
        (name(package), Crate { group, dependencies: dependencies.map(name).collect() })
    };
    cargo_packages(&["--no-deps"]).iter().map(read).collect()
}

#[test]
fn crates_use_only_allowed_dependencies() {
    let crates = workspace_crates();
    assert!(RESTRICTED_CRATES.iter().chain(LIMITED_CRATES).all(|(name, _)| crates.contains_key(*name)));
    for (name, user) in crates.iter().filter(|(_, user)| GROUPS[user.group] != "tests") {
        for dependency in &user.dependencies {
            if let Some(used) = crates.get(dependency) {
                assert!(
                    used.group <= user.group,
                    "{name} depends on {dependency}, which is in a later group"
                );
                if let Some((_, allowed)) = LIMITED_CRATES.iter().find(|(limited, _)| limited == name) {
                    assert!(allowed.contains(&dependency.as_str()), "{name} must not depend on {dependency}");
                }
                let suits_agent =
                    used.group == user.group || AGENT_DEPENDENCIES.contains(&dependency.as_str());
                assert!(
                    GROUPS[user.group] != "src/agent" || suits_agent,
                    "the agent must not use {dependency}"
                );
            }
            let mut restrictions = RESTRICTED_CRATES.iter().chain(RESTRICTED_LIBRARIES);
            if let Some((_, owners)) = restrictions.find(|(restricted, _)| restricted == dependency) {
                assert!(
                    owners.iter().any(|owner| owner
                        .strip_suffix('*')
                        .map_or(owner == name, |start| name.starts_with(start))),
                    "only {owners:?} may depend on {dependency}, not {name}"
                );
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

/// The files that may look for words in a message.
const READERS_OF_WORDING: &[&str] = &[
    // Stored text, and the messages of 0.4.0.
    "src/domain/monitor/src/stored_text.rs",
    "src/protocols/remote-protocol/src/failure.rs",
    "src/elpis/client/src/bulk_checks.rs",
    // The messages of other programs and libraries.
    "src/console/core/src/http/query.rs",
    "src/elpis/client/src/remote.rs",
    "src/integrations/notify/src/channels/email/session.rs",
    "src/integrations/pandora-reader/src/error.rs",
    "src/services/db-supervisor/src/backup/s3.rs",
    "src/services/db-supervisor/src/backup/s3/errors.rs",
];

#[test]
fn no_decision_depends_on_the_wording_of_a_message() {
    let reads_wording = |line: &str| {
        let names =
            ["error", "error.to_string()", "message", "why", "reason", "remark", "warning", "problem"];
        let methods = ["contains", "starts_with", "ends_with", "strip_prefix", "strip_suffix", "split_once"];
        let calls = names.iter().flat_map(|name| methods.map(|method| format!("{name}.{method}(\"")));
        let is_phrase =
            |rest: &str| rest.split('"').next().is_some_and(|text| text.contains(' ') && text.len() > 3);
        !line.contains("assert")
            && calls.filter_map(|call| line.split_once(&call)).any(|(_, rest)| is_phrase(rest))
    };
    let mut found = Vec::new();
    for path in
        ["src", "cluster", "appliance"].iter().flat_map(|directory| rust_files(&root().join(directory)))
    {
        let (name, text) =
            (path.strip_prefix(root()).unwrap().to_str().unwrap(), std::fs::read_to_string(&path).unwrap());
        if !name.contains("test")
            && text.lines().take_while(|line| !line.ends_with("mod tests {")).any(reads_wording)
        {
            found.push(name.to_owned());
        }
    }
    found.retain(|name| !READERS_OF_WORDING.contains(&name.as_str()));
    assert!(found.is_empty(), "give the error a type to decide by in {found:?}");
}

#[test]
fn report_calculations_cannot_query_the_store() {
    let files = rust_files(&root().join("src/console/reports/src"));
    assert!(files.len() > 10, "{files:?}");
    for path in files {
        assert!(!std::fs::read_to_string(&path).unwrap().contains(".await"), "{}", path.display());
    }
}
