//! Files that the cluster distributes to agents.

mod api;
mod page;
mod service;

use axum::extract::DefaultBodyLimit;
use elpis_access::Permission::{UploadExecutables, View};
use elpis_agent_protocol::remote_config::MAX_FILE_BYTES;
use elpis_api::agent_config::ApproveUploadRequest;
use elpis_api::approval::ChangeReview;
use elpis_api::collections::{
    CollectionApproval, CollectionContent, CollectionFile, CollectionFileQuery, DeletedCollectionFile,
    FileUsage, SetApprovalRequest, UploadFileRequest,
};
use elpis_api::common::{Changes, Deleted, PageQuery};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{Cli, Field, NO_PARAMS, op, operations, path};
use elpis_console_core::http::routing::{get, post};

/// Maximum size of a request with a file, in bytes. It allows for Base64.
const MAX_UPLOAD_BYTES: usize = MAX_FILE_BYTES / 2 * 3;

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[
        page!("/collections", &LIST, get(page::show)),
        page!("/collections/{collection}/files/{name}", &UPLOAD, get(page::download)),
        page!("/collections/{collection}/files/{name}/review", &DIFF, get(page::review)),
        page!("/collections/{collection}/files/{name}/delete", &DELETE, get(page::confirm_deletion)),
    ],
    forms: &[
        page!("/collections", &UPLOAD, post(page::upload).layer(DefaultBodyLimit::max(MAX_UPLOAD_BYTES))),
        page!("/collections/approval", &SET_APPROVAL, post(page::set_approval)),
        page!("/collections/{collection}/files/{name}/approve", &APPROVE, post(page::approve)),
        page!("/collections/{collection}/files/{name}/reject", &REJECT, post(page::delete)),
        page!("/collections/{collection}/files/{name}/delete", &DELETE, post(page::delete)),
    ],
    manual: "how-to/remote-configuration#collections",
    ..Feature::EMPTY
};

fn file_in_path() -> Vec<Field> {
    vec![
        path("collection", "Name of the collection"),
        path("name", "Path of the file in the collection, with / encoded as %2F"),
    ]
}

operations! {
    LIST = op!("agent collection list", GET "/api/v1/collections", View, api::list, NO_PARAMS,
        "List the files of all collections")
        .query::<PageQuery>().response::<Vec<CollectionFile>>()
        .cli(Cli::table(&["collection", "name", "state", "size", "uploader", "agents", "sha256"],
            "no collections; `elpis agent collection upload NAME FILE` creates one"));
    UPLOAD = op!("agent collection upload", PUT "/api/v1/collections/{collection}/files/{name}", UploadExecutables,
        api::upload, file_in_path, "Add a file to a collection, or replace one", false,
        |route| route.layer(DefaultBodyLimit::max(MAX_UPLOAD_BYTES)))
        .body::<UploadFileRequest>().response::<CollectionFile>();
    DOWNLOAD = op!("agent collection download", GET "/api/v1/collections/{collection}/files/{name}", View, api::download,
        file_in_path, "Get the content of a collection's file")
        .query::<CollectionFileQuery>().response::<CollectionContent>();
    DIFF = op!("agent collection diff", GET "/api/v1/collections/{collection}/files/{name}/diff", UploadExecutables,
        api::diff, file_in_path, "Show how a file that awaits approval differs from the active one")
        .response::<ChangeReview>();
    APPROVE = op!("agent collection approve", POST "/api/v1/collections/{collection}/files/{name}/approve",
        UploadExecutables, api::approve, file_in_path, "Approve a file that another user has uploaded")
        .body::<ApproveUploadRequest>().response::<Changes>();
    REJECT = op!("agent collection reject", POST "/api/v1/collections/{collection}/files/{name}/reject",
        UploadExecutables, api::reject, file_in_path, "Delete a file that awaits approval")
        .response::<Deleted>();
    DELETE = op!("agent collection delete", DELETE "/api/v1/collections/{collection}/files/{name}", UploadExecutables,
        api::delete, file_in_path, "Delete an active file of a collection, and list the agents that used it")
        .response::<DeletedCollectionFile>();
    USAGE = op!("agent collection usage", GET "/api/v1/collections/{collection}/files/{name}/usage", View, api::usage,
        file_in_path, "List the agents that use an active file of a collection")
        .response::<FileUsage>();
    APPROVAL = op!("agent collection approval show", GET "/api/v1/collections/approval", View, api::approval, NO_PARAMS,
        "Show whether uploads to collections need a second user's approval")
        .response::<CollectionApproval>();
    SET_APPROVAL = op!("agent collection approval", PUT "/api/v1/collections/approval", UploadExecutables,
        api::set_approval, NO_PARAMS, "Require a second user's approval of uploads, or ask to stop requiring it")
        .body::<SetApprovalRequest>().response::<CollectionApproval>();
}
