//! Links to other websites, which administrators add to the console's menu. The layout renders them from
//! a copy in memory.

mod resource;

use elpis_access::Permission::{ManageCluster, View};
use elpis_api::common::{Changes, Deleted, PageQuery};
use elpis_api::menu_links::{MenuLink, SetMenuLinkRequest};
use elpis_console_core::feature::Feature;
use elpis_console_core::http::operation::{Cli, Field, NO_PARAMS, op, operations, path};
use elpis_console_core::resource::{api, pages, section};
use resource::MenuLinks;

const PAGE: &str = "/settings/menu-links";

pub(super) static FEATURE: Feature = Feature {
    config: &[section::<MenuLinks>("menu_links", "Links in the console's menu", 64)],
    operations: OPERATIONS,
    resources: &[pages::<MenuLinks>()],
    manual: "how-to/news-and-links#menu-links",
    ..Feature::EMPTY
};

fn name_in_path() -> Vec<Field> {
    vec![path("name", "Name of the link, which is its label")]
}

operations! {
    LIST = op!("menu-link list", GET "/api/v1/menu-links", View, api::list::<MenuLinks>, NO_PARAMS,
        "List the links in the console's menu")
        .query::<PageQuery>().response::<Vec<MenuLink>>()
        .cli(Cli::table(&["name", "url"], "no menu links; `elpis menu-link set NAME URL` adds one"));
    SET = op!("menu-link set", PUT "/api/v1/menu-links/{name}", ManageCluster, api::put::<MenuLinks>, name_in_path,
        "Add a link to the menu of all users, or change its URL")
        .body::<SetMenuLinkRequest>().response::<Changes>()
        .cli(Cli::CHANGES.arguments(&["url"]).example("Wiki https://wiki.example.org/"));
    DELETE = op!("menu-link delete", DELETE "/api/v1/menu-links/{name}", ManageCluster, api::delete::<MenuLinks>, name_in_path,
        "Delete a link from the menu")
        .response::<Deleted>()
        .cli(Cli::message("menu link {name} deleted"));
}
