//! Incidents, with their notes, attachments, linked problems and events, and timeline.

mod api;
mod config;
mod detail_page;
mod form_page;
mod item_forms;
pub(crate) mod list_page;
mod service;
mod sources_page;
mod timeline;

use axum::extract::DefaultBodyLimit;
use elpis_access::Permission::{Acknowledge, EditAlerts, View};
use elpis_api::common::{Changes, Deleted, PageQuery};
use elpis_api::incidents::{
    Incident, IncidentChanges, IncidentDetails, IncidentFile, IncidentItemId, IncidentLinkRequest,
    IncidentNoteRequest, IncidentQuery, IncidentRequest, IncidentSource,
};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{Cli, Field, NO_PARAMS, op, operations, path};
use elpis_console_core::http::routing::{get, post};
use elpis_console_core::resource::{delete_by_api, delete_by_form};
use elpis_console_core::ui::edit::MAX_SETTINGS_FORM_BYTES;
use elpis_store::incidents::{DeleteIncident, DeleteSource};

/// Maximum size of a request with an attachment, in bytes. It allows for Base64.
const MAX_UPLOAD_BYTES: usize = elpis_store::incidents::MAX_ATTACHMENT_BYTES / 2 * 3;
/// The limit of forms with a description, which exceeds the default limit if it is long and not in ASCII.
const FORM_LIMIT: DefaultBodyLimit = DefaultBodyLimit::max(MAX_SETTINGS_FORM_BYTES);

pub(super) static FEATURE: Feature = Feature {
    config: config::SECTIONS,
    operations: OPERATIONS,
    pages: &[
        page!("/incidents", &LIST, get(list_page::show)),
        page!("/incidents/new", &OPEN, get(form_page::show_new)),
        page!("/incidents/from-problems", &OPEN, get(form_page::show_for_problems)),
        page!("/incidents/from-events", &OPEN, get(form_page::show_for_events)),
        page!("/incidents/{id}", &SHOW, get(detail_page::show)),
        page!("/incidents/{id}/edit", &SET, get(form_page::show_existing)),
        page!("/incidents/{id}/delete", &DELETE, get(item_forms::confirm_deletion)),
        page!("/incidents/{id}/notes/{note}/delete", &DELETE_NOTE, get(item_forms::confirm_note_deletion)),
        page!("/incidents/{id}/attachments/{attachment}", &DOWNLOAD, get(item_forms::download)),
        page!("/incidents/{id}/attachments/{attachment}/delete", &DETACH, get(item_forms::confirm_detach)),
        page!("/incident-sources", &LIST_SOURCES, get(sources_page::show)),
    ],
    forms: &[
        page!("/incidents/new", &OPEN, post(form_page::submit_new).layer(FORM_LIMIT)),
        page!("/incidents/link", &LINK, post(form_page::submit_links)),
        page!("/incidents/{id}/edit", &SET, post(form_page::submit_existing).layer(FORM_LIMIT)),
        page!("/incidents/{id}/delete", &DELETE, post(delete_by_form(DeleteIncident, "/incidents"))),
        page!("/incidents/{id}/notes", &ADD_NOTE, post(item_forms::add_note)),
        page!("/incidents/{id}/notes/{note}/delete", &DELETE_NOTE, post(item_forms::delete_note)),
        page!(
            "/incidents/{id}/attachments",
            &ATTACH,
            post(item_forms::attach).layer(DefaultBodyLimit::max(MAX_UPLOAD_BYTES))
        ),
        page!("/incidents/{id}/attachments/{attachment}/delete", &DETACH, post(item_forms::detach)),
        page!("/incidents/{id}/links/{link}/delete", &UNLINK, post(item_forms::unlink)),
        page!("/incident-sources", &ADD_SOURCE, post(sources_page::add)),
        page!(
            "/incident-sources/{name}/delete",
            &DELETE_SOURCE,
            post(delete_by_form(DeleteSource, "/incident-sources"))
        ),
    ],
    manual: "how-to/incidents",
    ..Feature::EMPTY
};

fn page_url(id: u32) -> String {
    format!("/incidents/{id}")
}

const INCIDENT_ID: Field = path("id", "Incident ID");
const ID: fn() -> Vec<Field> = || vec![INCIDENT_ID];
const NOTE_ID: fn() -> Vec<Field> = || vec![INCIDENT_ID, path("note", "Note ID")];
const ATTACHMENT_ID: fn() -> Vec<Field> = || vec![INCIDENT_ID, path("attachment", "Attachment ID")];
const LINK_ID: fn() -> Vec<Field> = || vec![INCIDENT_ID, path("link", "Link ID")];
const SOURCE_NAME: fn() -> Vec<Field> = || vec![path("name", "Name of the source")];

operations! {
    LIST = op!("incident list", GET "/api/v1/incidents", View, api::list, NO_PARAMS,
        "List incidents, newest first and closed ones last")
        .query::<IncidentQuery>().response::<Vec<Incident>>();
    OPEN = op!("incident open", POST "/api/v1/incidents", Acknowledge, api::open, NO_PARAMS,
        "Open an incident, optionally with linked problems and events")
        .body::<IncidentRequest>().response::<IncidentItemId>();
    SHOW = op!("incident show", GET "/api/v1/incidents/{id}", View, api::show, ID,
        "Get an incident with its links, attachments and timeline")
        .response::<IncidentDetails>();
    SET = op!("incident set", PATCH "/api/v1/incidents/{id}", Acknowledge, api::set, ID,
        "Change, assign, close or reopen an incident")
        .body::<IncidentChanges>().response::<Changes>();
    DELETE = op!("incident delete", DELETE "/api/v1/incidents/{id}", Acknowledge, api::delete, ID,
        "Delete a closed incident with its notes and attachments")
        .response::<Deleted>();
    ADD_NOTE = op!("incident note", POST "/api/v1/incidents/{id}/notes", Acknowledge, api::add_note, ID,
        "Add a note to an incident")
        .body::<IncidentNoteRequest>().response::<IncidentItemId>();
    DELETE_NOTE = op!("incident delete-note", DELETE "/api/v1/incidents/{id}/notes/{note}", Acknowledge, api::delete_note, NOTE_ID,
        "Delete a note of an incident")
        .response::<Deleted>();
    LINK = op!("incident link", POST "/api/v1/incidents/{id}/links", Acknowledge, api::link, ID,
        "Link current problems and events to an incident")
        .body::<IncidentLinkRequest>().response::<Changes>();
    UNLINK = op!("incident unlink", DELETE "/api/v1/incidents/{id}/links/{link}", Acknowledge, api::unlink, LINK_ID,
        "Remove a linked problem or event from an incident")
        .response::<Deleted>();
    ATTACH = op!("incident attach", POST "/api/v1/incidents/{id}/attachments", Acknowledge, api::attach, ID,
        "Attach a file to an incident", false, |route| route.layer(DefaultBodyLimit::max(MAX_UPLOAD_BYTES)))
        .body::<IncidentFile>().response::<IncidentItemId>();
    DOWNLOAD = op!("incident download", GET "/api/v1/incidents/{id}/attachments/{attachment}", View, api::download, ATTACHMENT_ID,
        "Get the content of an incident's attachment")
        .response::<IncidentFile>();
    DETACH = op!("incident detach", DELETE "/api/v1/incidents/{id}/attachments/{attachment}", Acknowledge, api::detach, ATTACHMENT_ID,
        "Delete an attachment of an incident")
        .response::<Deleted>();
    LIST_SOURCES = op!("incident source list", GET "/api/v1/incident-sources", View, api::list_sources, NO_PARAMS,
        "List the sources that incidents can have")
        .query::<PageQuery>().response::<Vec<IncidentSource>>()
        .cli(Cli::table(&["name"], "no sources"));
    ADD_SOURCE = op!("incident source add", PUT "/api/v1/incident-sources/{name}", EditAlerts, api::add_source, SOURCE_NAME,
        "Add an incident source")
        .response::<Changes>();
    DELETE_SOURCE = op!("incident source delete", DELETE "/api/v1/incident-sources/{name}", EditAlerts, delete_by_api(DeleteSource), SOURCE_NAME,
        "Delete an incident source; incidents that have it are not changed")
        .response::<Deleted>();
}
