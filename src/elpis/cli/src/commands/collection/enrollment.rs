//! `elpis agent …`: enrollment tokens, identities, keys and updates.

use crate::commands::generated::Spec;
use crate::commands::io::table::print_list;
use crate::commands::io::time::format_utc;
use crate::output;
use elpis_api::enrollment::{AgentKeyStatus, CreatedEnrollmentToken};
use elpis_api::updates::{HostVersion, RequestedUpdates};
use elpis_monitor::format::count_of;
use serde_json::json;

const NO_SELECTION: &str = "select the hosts with --group GROUP, --site SITE or --all";

pub(super) fn specs() -> Vec<Spec> {
    vec![
        Spec::new("agent token create")
            .parent("Manage the tokens with which agents are installed and enrolled")
            .about("Create an enrollment token, and print the command that installs an agent with it")
            .extra(Spec::flag("windows", "Print the command for PowerShell on Windows"))
            .example("--group Servers --uses 20 --expires 7d")
            .says(|call, created: CreatedEnrollmentToken| {
                print_notes(&created);
                if call.flag("windows") { created.windows_command } else { created.command }
            }),
        Spec::new("agent identity list")
            .parent("Manage the identities of enrolled agents")
            .table(
                &["name", "state", "reporting", "group", "version", "platform", "last_check_in"],
                "no enrolled agents",
            )
            .if_filtered("no enrolled agents"),
        Spec::new("agent key status")
            .parent("Rotate the keys by which enrolled agents recognize the cluster")
            .prints(|call, status: AgentKeyStatus| {
                output::print_line(&describe_keys(&status));
                if !status.unconfirmed_agents.is_empty() {
                    print_list(
                        &call.scope,
                        &json!(status.unconfirmed_agents),
                        &["name", "version", "last_check_in"],
                        "",
                    );
                }
                Ok(())
            }),
        Spec::new("agent key activate")
            .message("the new keys are active; create a backup, and replace saved install commands"),
        Spec::new("agent update list")
            .parent("Show the versions of agents and pollers, and update them")
            .table(
                &["name", "program", "group", "site", "version", "state"],
                "no agent or poller has reported its version",
            )
            .verify(|call, hosts: Vec<HostVersion>| {
                for host in hosts.iter().filter(|one| !call.scope.json && !one.problem.is_empty()) {
                    output::print_error(&output::sanitize(&format!("{}: {}", host.name, host.problem)));
                }
                Ok(())
            }),
        Spec::new("agent update start")
            .example("--group Servers")
            .needs(NO_SELECTION)
            .lines(|_, requested: RequestedUpdates| describe_request(&requested)),
        Spec::new("agent update cancel").example("--site branch-1").needs(NO_SELECTION).says(
            |_, requested: RequestedUpdates| format!("{} cancelled", count_of(requested.hosts, "update")),
        ),
    ]
}

/// Prints notes to standard error, so that standard output is only the command.
fn print_notes(created: &CreatedEnrollmentToken) {
    if !created.missing_packages.is_empty() {
        let missing = created.missing_packages.join(", ");
        output::print_error(&format!("elpis: this node lacks {missing}, so the command cannot install them"));
    }
    output::print_error(&format!(
        "elpis: token {} is valid until {} and will not be shown again. Run this on the machine:",
        created.id,
        format_utc(created.expires_at)
    ));
}

fn describe_request(RequestedUpdates { version, hosts, manual }: &RequestedUpdates) -> Vec<String> {
    let started = match hosts {
        0 => format!("no further host can be updated to version {version}; pollers are selected by --site"),
        _ => format!(
            "{} will update to version {version}; follow it with `elpis agent update list`",
            count_of(*hosts, "host")
        ),
    };
    let left_out = format!("left out, because their own configuration does not allow updates: {manual}");
    std::iter::once(started).chain((*manual > 0).then_some(left_out)).collect()
}

fn describe_keys(status: &AgentKeyStatus) -> String {
    let rotation = match (&status.next_pin, status.unconfirmed) {
        (None, _) => "No rotation is in progress; `elpis agent key rotate` starts one.".to_owned(),
        (Some(next), 0) => {
            format!("Next pin:    {next}\nAll agents have confirmed it; run `elpis agent key activate`.")
        }
        (Some(next), count) => format!(
            "Next pin:    {next}\nUnconfirmed: {count} (agents check in every hour; version 0.3.0 must be updated)"
        ),
    };
    format!("Current pin: {}\n{rotation}", status.pin)
}
