//! Plugins: programs that users upload, and that the nodes run for checks.

mod api;
mod config;
mod form_page;
mod list_page;
mod service;

use axum::extract::DefaultBodyLimit;
use elpis_access::Permission::{UploadPlugins, View};
use elpis_api::common::{ChangesWithNotice, Deleted, PageQuery};
use elpis_api::plugins::{Plugin, PluginContent};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{
    Cli, Field, NO_PARAMS, ParamLocation, body, op, operations, path, settings,
};
use elpis_console_core::http::routing::{get, post};
use elpis_console_core::resource::{delete_by_api, delete_by_form};
use elpis_console_core::ui::menu::{Menu, MenuEntry, Topic};
use elpis_monitor::plugin::MAX_FILE_BYTES;
use elpis_monitor::setting::FieldType;
use elpis_store::plugins::{DeletePlugin, PLUGIN_SETTINGS};

/// Maximum size of a request with a file, in bytes. It allows for Base64.
const MAX_UPLOAD_BYTES: usize = MAX_FILE_BYTES / 2 * 3;
const PAGE: &str = "/plugins";
const NAME: Field = path("name", "Name of the plugin");
const CONTENT: Field = body("content", FieldType::Text, "The script or Linux executable, in Base64");

pub(super) static FEATURE: Feature = Feature {
    config: config::SECTIONS,
    operations: OPERATIONS,
    pages: &[
        page!("/plugins", &LIST, get(list_page::show)),
        page!("/plugins/new", &ADD, get(form_page::show_new)),
        page!("/plugins/{name}/edit", &SET, get(form_page::show_existing)),
        page!("/plugins/{name}/file", &DOWNLOAD, get(list_page::download)),
        page!("/plugins/{name}/delete", &DELETE, get(list_page::confirm_deletion)),
    ],
    forms: &[
        page!(
            "/plugins/new",
            &ADD,
            post(form_page::submit_new).layer(DefaultBodyLimit::max(MAX_UPLOAD_BYTES))
        ),
        page!(
            "/plugins/{name}/edit",
            &SET,
            post(form_page::submit_existing).layer(DefaultBodyLimit::max(MAX_UPLOAD_BYTES))
        ),
        page!("/plugins/{name}/delete", &DELETE, post(delete_by_form(DeletePlugin, PAGE))),
    ],
    menu: &[MenuEntry::new(Menu::Settings(Topic::Monitoring), 27, PAGE, "Plugins")
        .with_summary("scripts and Nagios plugins that the nodes run for checks")],
    manual: "how-to/plugins",
    ..Feature::EMPTY
};

fn with_settings(fields: [Field; 2]) -> Vec<Field> {
    fields.into_iter().chain(settings(ParamLocation::Body, PLUGIN_SETTINGS)).collect()
}

operations! {
    LIST = op!("plugin list", GET "/api/v1/plugins", View, api::list, NO_PARAMS,
        "List the uploaded and built-in plugins with the checks that run them")
        .query::<PageQuery>().response::<Vec<Plugin>>()
        .cli(Cli::table(&["name", "origin", "output", "checks", "uploader", "description"], "no plugins"));
    SHOW = op!("plugin show", GET "/api/v1/plugins/{name}", View, api::show, || vec![NAME],
        "Show a plugin and the checks that run it")
        .response::<Plugin>();
    ADD = op!("plugin add", POST "/api/v1/plugins", UploadPlugins, api::add,
        || with_settings([Field { location: ParamLocation::Body, ..NAME }, Field { required: true, ..CONTENT }]),
        "Upload a plugin to all nodes", false, |route| route.layer(DefaultBodyLimit::max(MAX_UPLOAD_BYTES)))
        .response::<ChangesWithNotice>();
    SET = op!("plugin set", PATCH "/api/v1/plugins/{name}", UploadPlugins, api::set, || with_settings([NAME, CONTENT]),
        "Change a plugin's settings or replace its file", false, |route| route.layer(DefaultBodyLimit::max(MAX_UPLOAD_BYTES)))
        .response::<ChangesWithNotice>();
    DOWNLOAD = op!("plugin download", GET "/api/v1/plugins/{name}/file", UploadPlugins, api::download, || vec![NAME],
        "Get the file of an uploaded plugin")
        .response::<PluginContent>();
    DELETE = op!("plugin delete", DELETE "/api/v1/plugins/{name}", UploadPlugins, delete_by_api(DeletePlugin), || vec![NAME],
        "Delete a plugin that no check runs")
        .response::<Deleted>();
}
