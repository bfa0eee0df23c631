//! `elpis snmp …`: browses a device, and adds the checks that it offers.

use super::check_test::print_notice;
use crate::cli::{GlobalOptions, SnmpBrowse, SnmpCommand};
use crate::commands::io::api::parse;
use crate::commands::io::secret_input;
use crate::commands::io::table::{print_outcome, print_table};
use crate::locate::ClusterClient;
use crate::output;
use anyhow::{Result, ensure};
use elpis_api::SecretString;
use elpis_api::snmp::{AddOfferedChecksRequest, AddedOfferedChecks, BrowsedDevice, OfferedCheck, SnmpDevice};
use elpis_monitor::format::count_of;
use elpis_node_api::Method;
use serde_json::json;
use std::path::Path;

pub(crate) async fn run(cluster: &ClusterClient, scope: &GlobalOptions, command: SnmpCommand) -> Result<()> {
    let SnmpCommand::Browse(options) = command;
    let device = read_device(&options)?;
    let SnmpBrowse { add: names, add_recommended: recommended, agent, interval, .. } = *options;
    if names.is_empty() && !recommended {
        ensure!(
            agent.is_none() && interval.is_none(),
            "--agent and --interval require --add or --add-recommended"
        );
        return list(cluster, scope, &device).await;
    }
    let body =
        json!(AddOfferedChecksRequest { device, names, recommended, agent, interval_s: interval.into() });
    let response = cluster.call_api(Method::POST, "/api/v1/snmp/checks", Some(&body)).await?;
    let AddedOfferedChecks { agent, created, unchanged, notice, warnings } = parse(&response)?;
    let text = format!("added {} to {agent}; {unchanged} already existed", count_of(created.len(), "check"));
    print_outcome(scope, &response, &text);
    print_notice(scope, &notice);
    print_warnings(scope, &warnings);
    Ok(())
}

async fn list(cluster: &ClusterClient, scope: &GlobalOptions, device: &SnmpDevice) -> Result<()> {
    let response = cluster.call_api(Method::POST, "/api/v1/snmp/browse", Some(&json!(device))).await?;
    if scope.json {
        output::print_json(&response);
        return Ok(());
    }
    let BrowsedDevice { checks, warnings, .. } = parse(&response)?;
    let row = |check: OfferedCheck| {
        let recommended = if check.recommended { "yes" } else { "" }.to_owned();
        vec![check.category, check.name, check.value, recommended, check.description]
    };
    let rows: Vec<Vec<String>> = checks.into_iter().map(row).collect();
    let if_empty = "the device offers no standard values; check which OIDs these credentials may read";
    print_table(&["category", "name", "value", "recommended", "description"], &rows, if_empty);
    print_warnings(scope, &warnings);
    Ok(())
}

fn print_warnings(scope: &GlobalOptions, warnings: &[String]) {
    for warning in warnings {
        print_notice(scope, &format!("warning: checks may be missing: {warning}"));
    }
}

/// Returns the secret in a file, or else the reference to a credential, if either is given.
fn read_secret(file: Option<&Path>, credential: Option<&str>) -> Result<Option<SecretString>> {
    let text = file.map(|file| secret_input::read(Some(file))).transpose()?;
    Ok(text.or_else(|| credential.map(|name| format!("${{credential:{name}}}"))).map(SecretString))
}

fn read_device(options: &SnmpBrowse) -> Result<SnmpDevice> {
    let text = |option: &Option<String>| option.clone().unwrap_or_default();
    let has_user = options.snmp_user.is_some() || options.auth_protocol.is_some();
    let snmp_version = options.snmp_version.as_deref().unwrap_or(if has_user { "3" } else { "2c" });
    let credential = options.credential.as_deref();
    let (of_community, of_user) = if snmp_version == "3" { (None, credential) } else { (credential, None) };
    let auth_password = read_secret(options.auth_password_file.as_deref(), of_user)?;
    let priv_password = read_secret(
        options.priv_password_file.as_deref(),
        options.priv_credential.as_deref(),
    )?
    .or_else(|| {
        auth_password.clone().filter(|_| options.priv_protocol.as_deref().is_some_and(|name| name != "none"))
    });
    let stored_user = of_user.map(|name| format!("${{credential:{name}:user}}"));
    Ok(SnmpDevice {
        target: options.host.clone(),
        site: text(&options.site),
        snmp_version: snmp_version.to_owned(),
        community: read_secret(options.community_file.as_deref(), of_community)?.unwrap_or_default(),
        snmp_user: options.snmp_user.clone().or(stored_user).unwrap_or_default(),
        auth_protocol: text(&options.auth_protocol),
        auth_password: auth_password.unwrap_or_default(),
        priv_protocol: text(&options.priv_protocol),
        priv_password: priv_password.unwrap_or_default(),
        context: text(&options.context),
        timeout: text(&options.timeout),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::{Args, FromArgMatches};

    fn device(arguments: &str) -> SnmpDevice {
        let matches =
            SnmpBrowse::augment_args(clap::Command::new("browse")).get_matches_from(arguments.split(' '));
        read_device(&SnmpBrowse::from_arg_matches(&matches).unwrap()).unwrap()
    }

    #[test]
    fn a_credential_is_the_community_or_the_user_with_its_passwords() {
        let v2c = device("browse sw --credential a");
        assert_eq!([v2c.snmp_version, v2c.community.0, v2c.auth_password.0], ["2c", "${credential:a}", ""]);
        let v3 = device("browse sw --credential a --auth-protocol sha --priv-protocol aes");
        assert_eq!(
            [v3.community.0, v3.snmp_user, v3.auth_password.0, v3.priv_password.0],
            ["", "${credential:a:user}", "${credential:a}", "${credential:a}"]
        );
        assert!(device("browse sw --credential a --auth-protocol sha").priv_password.is_empty());
    }
}
