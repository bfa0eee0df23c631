//! `elpis agent …`: enrollment tokens and identities.

use super::api::{parse, with_query};
use super::table::{print_list, print_outcome};
use super::time::format_utc;
use crate::cli::GlobalOptions;
use crate::cli::enrollment::{EnrollmentCommand, IdentityCommand, TokenCommand};
use crate::locate::ClusterClient;
use crate::output;
use anyhow::Result;
use elpis_api::enrollment::{CreatedEnrollmentToken, IdentityQuery, NewEnrollmentToken};
use elpis_node_api::Method;
use serde_json::json;

const TOKENS: &str = "/api/v1/enrollment/tokens";
const IDENTITIES: &str = "/api/v1/enrollment/identities";

pub(super) async fn run(
    cluster: &ClusterClient,
    scope: &GlobalOptions,
    command: EnrollmentCommand,
) -> Result<()> {
    match command {
        EnrollmentCommand::Token(command) => token(cluster, scope, command).await,
        EnrollmentCommand::Identity(command) => identity(cluster, scope, command).await,
    }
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

async fn token(cluster: &ClusterClient, scope: &GlobalOptions, command: TokenCommand) -> Result<()> {
    match command {
        TokenCommand::Create { group, names, uses, expires, server, description } => {
            let request = NewEnrollmentToken {
                description: description.unwrap_or_default(),
                group: group.unwrap_or_default(),
                names: names.unwrap_or_default(),
                uses,
                expires: expires.into(),
                server: server.unwrap_or_default(),
            };
            let response = cluster.call_api(Method::POST, TOKENS, Some(&json!(request))).await?;
            let created: CreatedEnrollmentToken = parse(&response)?;
            if !scope.json {
                print_notes(&created);
            }
            print_outcome(scope, &response, &created.command);
        }
    }
    Ok(())
}

async fn identity(cluster: &ClusterClient, scope: &GlobalOptions, command: IdentityCommand) -> Result<()> {
    match command {
        IdentityCommand::List { search, token, page } => {
            let path = with_query(IDENTITIES, &IdentityQuery { search, token, ..IdentityQuery::default() });
            let fields = ["name", "state", "reporting", "group", "version", "platform", "last_check_in"];
            print_list(
                scope,
                &page.fetch(cluster, &path).await?,
                &fields,
                page.empty_message("no enrolled agents"),
            );
        }
    }
    Ok(())
}
