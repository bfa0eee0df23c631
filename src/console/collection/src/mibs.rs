//! MIB files, which give names to SNMP object identifiers (OIDs).

mod api;
mod cache;
mod config;
pub mod names;
mod page;
mod service;

pub use cache::{index, index_of};

use axum::extract::DefaultBodyLimit;
use elpis_access::Permission::{EditChecks, View};
use elpis_api::common::{Changes, Deleted, PageQuery};
use elpis_api::mibs::{MibContent, MibFile, OidLookup, OidQuery};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{Cli, Field, NO_PARAMS, op, operations, path};
use elpis_console_core::http::routing::{get, post};
use elpis_console_core::resource::{delete_by_api, delete_by_form};
use elpis_store::mibs::DeleteMibFile;

/// Maximum size of an API request with a file, in bytes. It allows for Base64.
const MAX_REQUEST_BYTES: usize = elpis_mib::MAX_FILE_BYTES / 2 * 3;
/// Maximum size of the files that the form submits at once, in bytes.
const MAX_FORM_BYTES: usize = 16 << 20;

pub(super) static FEATURE: Feature = Feature {
    config: config::SECTIONS,
    operations: OPERATIONS,
    pages: &[
        page!("/mibs", &LIST, get(page::show)),
        page!("/mibs/{name}", &DOWNLOAD, get(page::download)),
        page!("/mibs/{name}/delete", &DELETE, get(page::confirm_deletion)),
    ],
    forms: &[
        page!("/mibs", &ADD, post(page::upload).layer(DefaultBodyLimit::max(MAX_FORM_BYTES))),
        page!("/mibs/{name}/delete", &DELETE, post(delete_by_form(DeleteMibFile, "/mibs"))),
    ],
    manual: "how-to/mibs",
    ..Feature::EMPTY
};

fn name_in_path() -> Vec<Field> {
    vec![path("name", "Name of the file")]
}

operations! {
    LIST = op!("mib list", GET "/api/v1/mibs", View, api::list, NO_PARAMS,
        "List the MIB files with their modules and missing imports")
        .query::<PageQuery>().response::<Vec<MibFile>>();
    ADD = op!("mib add", PUT "/api/v1/mibs/{name}", EditChecks, api::add, name_in_path,
        "Add a MIB file, or replace one", false, |route| route.layer(DefaultBodyLimit::max(MAX_REQUEST_BYTES)))
        .body::<MibContent>().response::<Changes>();
    DOWNLOAD = op!("mib download", GET "/api/v1/mibs/{name}", View, api::download, name_in_path,
        "Get the content of a MIB file")
        .response::<MibContent>();
    DELETE = op!("mib delete", DELETE "/api/v1/mibs/{name}", EditChecks, delete_by_api(DeleteMibFile), name_in_path,
        "Delete a MIB file. Existing checks keep working")
        .response::<Deleted>()
        .cli(Cli::message("MIB file {name} deleted"));
    LOOKUP = op!("mib lookup", GET "/api/v1/oids", View, api::lookup, NO_PARAMS,
        "Translate between an OID and its name")
        .query::<OidQuery>().response::<OidLookup>();
}
