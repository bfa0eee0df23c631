//! `elpis job …`.

use super::table::print_outcome;
use crate::cli::{GlobalOptions, Job};
use crate::locate::ClusterClient;
use anyhow::Result;
use elpis_api::url_encode;
use elpis_node_api::Method;
use serde_json::json;

pub(super) async fn job(cluster: &ClusterClient, scope: &GlobalOptions, command: Job) -> Result<()> {
    match command {
        Job::Run { name } => {
            let path = format!("/api/v1/jobs/{}/run", url_encode(&name));
            let response = cluster.call_api(Method::POST, &path, Some(&json!({}))).await?;
            print_outcome(
                scope,
                &response,
                &format!("job {name} will start in a few seconds; `elpis job list` shows its status"),
            );
        }
    }
    Ok(())
}
