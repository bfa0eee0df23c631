//! `elpis news …`: manages the news on the start page.

use super::edit::print_changes;
use super::table::{print_list, print_outcome};
use crate::cli::{GlobalOptions, NewsCommand};
use crate::locate::ClusterClient;
use anyhow::{Result, ensure};
use elpis_api::news::SaveNewsRequest;
use elpis_api::time::TimeInput;
use elpis_node_api::Method;
use serde_json::json;

const PATH: &str = "/api/v1/news";

pub(super) async fn run(cluster: &ClusterClient, scope: &GlobalOptions, command: NewsCommand) -> Result<()> {
    match command {
        NewsCommand::List(page) => {
            let if_empty = page.empty_message("no news; `elpis news add TITLE --text TEXT` posts an item");
            let columns = ["id", "title", "expires_at", "expired", "text"];
            print_list(scope, &page.fetch(cluster, PATH).await?, &columns, if_empty);
        }
        NewsCommand::Add { title, options } => {
            let expires = options.expires.map(TimeInput);
            let request = SaveNewsRequest { title: Some(title), text: options.text, expires };
            let added = cluster.call_api(Method::POST, PATH, Some(&json!(request))).await?;
            print_outcome(scope, &added, &format!("news item {} posted", added["objects"][0]["id"]));
        }
        NewsCommand::Set { id, title, options } => {
            let request =
                SaveNewsRequest { title, text: options.text, expires: options.expires.map(TimeInput) };
            ensure!(
                request != SaveNewsRequest::default(),
                "nothing to change: specify --title, --text or --expires"
            );
            let changed =
                cluster.call_api(Method::PATCH, &format!("{PATH}/{id}"), Some(&json!(request))).await?;
            print_changes(scope, &changed, false)?;
        }
        NewsCommand::Delete { id } => {
            let deleted = cluster.call_api(Method::DELETE, &format!("{PATH}/{id}"), None).await?;
            print_outcome(scope, &deleted, &format!("news item {id} deleted"));
        }
    }
    Ok(())
}
