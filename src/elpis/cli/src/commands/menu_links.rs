//! `elpis menu-link …`: manages the links in the console's menu.

use super::edit::print_changes;
use super::table::{print_list, print_outcome};
use crate::cli::{GlobalOptions, MenuLinkCommand};
use crate::locate::ClusterClient;
use anyhow::Result;
use elpis_api::menu_links::SetMenuLinkRequest;
use elpis_api::url_encode;
use elpis_node_api::Method;
use serde_json::json;

const PATH: &str = "/api/v1/menu-links";

pub(super) async fn run(
    cluster: &ClusterClient,
    scope: &GlobalOptions,
    command: MenuLinkCommand,
) -> Result<()> {
    let path = |name: &str| format!("{PATH}/{}", url_encode(name));
    match command {
        MenuLinkCommand::List(page) => {
            let if_empty = page.empty_message("no menu links; `elpis menu-link set NAME URL` adds one");
            print_list(scope, &page.fetch(cluster, PATH).await?, &["name", "url"], if_empty);
        }
        MenuLinkCommand::Set { name, url } => {
            let body = json!(SetMenuLinkRequest { url });
            print_changes(scope, &cluster.call_api(Method::PUT, &path(&name), Some(&body)).await?, false)?;
        }
        MenuLinkCommand::Delete { name } => {
            let deleted = cluster.call_api(Method::DELETE, &path(&name), None).await?;
            print_outcome(scope, &deleted, &format!("menu link {name} deleted"));
        }
    }
    Ok(())
}
