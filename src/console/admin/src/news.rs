//! News: short announcements that administrators post on the start page.

mod resource;
pub mod start_page;

use elpis_access::Permission::{ManageCluster, View};
use elpis_api::common::{Changes, Deleted, PageQuery};
use elpis_api::news::{NewsItem, SaveNewsRequest};
use elpis_console_core::feature::Feature;
use elpis_console_core::http::operation::{Cli, Field, NO_PARAMS, op, operations, path};
use elpis_console_core::resource::{api, pages, section};
use resource::News;

const PAGE: &str = "/settings/news";

pub(super) static FEATURE: Feature = Feature {
    config: &[section::<News>("news", "News on the start page, oldest first", 63)],
    operations: OPERATIONS,
    resources: &[pages::<News>()],
    manual: "how-to/news-and-links#news",
    ..Feature::EMPTY
};

fn id_in_path() -> Vec<Field> {
    vec![path("id", "ID of the news item")]
}

operations! {
    LIST = op!("news list", GET "/api/v1/news", View, api::list::<News>, NO_PARAMS,
        "List the news items, including expired ones, newest first")
        .query::<PageQuery>().response::<Vec<NewsItem>>()
        .cli(Cli::table(&["id", "title", "expires_at", "expired", "text"],
            "no news; `elpis news add TITLE --text TEXT` posts an item"));
    ADD = op!("news add", POST "/api/v1/news", ManageCluster, api::add::<News>, NO_PARAMS,
        "Post a news item on the start page of all users")
        .body::<SaveNewsRequest>().response::<Changes>()
        .cli(Cli::message("news item {id} posted").arguments(&["title"])
            .example(r#""Network maintenance" --text "Saturday from 22:00" --expires 7d"#));
    SET = op!("news set", PATCH "/api/v1/news/{id}", ManageCluster, api::set::<News>, id_in_path,
        "Change a news item")
        .body::<SaveNewsRequest>().response::<Changes>()
        .cli(Cli::CHANGES);
    DELETE = op!("news delete", DELETE "/api/v1/news/{id}", ManageCluster, api::delete::<News>, id_in_path,
        "Delete a news item")
        .response::<Deleted>()
        .cli(Cli::message("news item {id} deleted"));
}
