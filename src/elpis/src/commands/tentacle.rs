//! `elpis tentacle-client`: sends and fetches files.

use super::secret;
use crate::cli::{GlobalOptions, TentacleClient, TentacleTarget};
use crate::locate::ClusterClient;
use crate::output;
use anyhow::{Context, Result};
use elpis_tentacle::client::{self, ClientConfig, Tls};
use std::time::Duration;

/// Maximum size of a fetched file in bytes.
const MAX_FETCH_BYTES: u64 = 64 << 20;

pub(super) async fn run(scope: &GlobalOptions, command: TentacleClient) -> Result<()> {
    match command {
        TentacleClient::Send { server, files } => {
            client::send(&client_config(scope, server)?, &files).await?;
            output::print_line(&format!("{} sent", files.len()));
        }
        TentacleClient::Fetch { server, names, into } => {
            client::fetch(&client_config(scope, server)?, &names, &into).await?;
            output::print_line(&format!("{} fetched", names.len()));
        }
    }
    Ok(())
}

fn client_config(scope: &GlobalOptions, target: TentacleTarget) -> Result<ClientConfig> {
    let address = match target.server {
        Some(server) => server,
        None => dev_server(scope)?,
    };
    let idle = Duration::from_secs(target.timeout.into());
    let tls = match (target.ca, target.tls) {
        (Some(ca), _) => Tls::Verified(ca),
        (None, true) => Tls::Unverified,
        (None, false) => Tls::Off,
    };
    let password = target.password_file.map(|file| secret::read(Some(&file))).transpose()?;
    Ok(ClientConfig { address, tls, password, idle_timeout: idle, max_file_size: MAX_FETCH_BYTES })
}

/// Returns the Tentacle address of the development cluster's selected node, or of its first node.
fn dev_server(scope: &GlobalOptions) -> Result<String> {
    let cluster = ClusterClient::locate(scope).context("--server is required")?;
    let layout = cluster.layout().context("--server HOST:PORT is required")?;
    let nodes = layout.ports()?.nodes;
    let node = nodes.iter().find(|node| scope.on.as_ref().is_none_or(|on| node.name == *on));
    let node = node.context("the development cluster has no nodes")?;
    Ok(format!("127.0.0.1:{}", node.tentacle))
}
