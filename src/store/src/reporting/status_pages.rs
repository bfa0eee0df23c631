//! Status pages: the states of chosen hosts and modules under public names, for visitors who have not signed in.
//!
//! A page belongs to a group, or to all groups, and shows only agents within that group. Whoever may see or change the
//! page may therefore see or change all that it publishes.

mod commands;
mod components;
mod updates;

pub use commands::{DeleteStatusPage, MAX_LOGO_BYTES, SaveStatusPage, SetLogo};
pub(super) use components::hide_secrets;
pub use components::{Component, MAX_COMPONENTS};
pub use updates::{INCIDENT_STATES, IncidentUpdate, PostUpdate, RESOLVED, RetractUpdate, UPDATE_SETTINGS};

use crate::DbRole::Console;
use crate::db::command::setting;
use crate::db::entity::{Entity, names_in_group};
use crate::db::named_object::{Audited, parse_label};
use crate::db::pool::read;
use crate::db::scoped::{BindScope, in_scope, scoped_reads};
use crate::db::statements::{by_role, statements};
use crate::{Scope, ScopedStore, Store, StoreError, boxed};
use elpis_monitor::GroupId;
use elpis_monitor::setting::{FieldType, Setting, format_bool, parse_bool, parse_language, parse_line};
use sqlx::mysql::MySqlConnection;

/// Maximum length of a page's name.
pub const MAX_NAME_CHARS: usize = 64;
const MAX_TITLE_CHARS: usize = 100;

statements! {
    PAGES = concat!("SELECT p.id_page, p.name, p.title, p.description, p.id_group, g.name, p.show_downtimes, p.on_listener, \
        p.logo_sha256, p.components, p.language FROM tstatus_page p LEFT JOIN tgroup g ON g.id_group=p.id_group AND p.id_group<>0 \
        WHERE (? IS NULL OR p.name=?) AND ", in_scope!("p.id_group"), " ORDER BY p.name");
    LOGO = concat!("SELECT logo_type, logo FROM tstatus_page WHERE id_page=? AND logo IS NOT NULL AND ", in_scope!("id_group"));
    NAMES_IN_GROUP = "SELECT CONCAT('status page ', name) FROM tstatus_page WHERE id_group=? LIMIT 20";
}

pub(crate) const ENTITY: Entity = Entity {
    grants: &[("tstatus_page", &[(Console, "SIUD")]), ("tstatus_page_update", &[(Console, "SID")])],
    statements: by_role! { Console: STATEMENTS, commands::STATEMENTS, components::STATEMENTS, updates::STATEMENTS; },
    group_references: Some(|c, group| names_in_group(c, NAMES_IN_GROUP, group)),
    ..Entity::EMPTY
};

/// The settings of a page, apart from its components.
pub const PAGE_SETTINGS: &[Setting<StatusPage>] = &[
    setting! { "title", "Title", FieldType::Text, "The public heading, such as the name of your company or product",
    |page| page.title.clone(), |page, input| page.title = parse_label(input, MAX_TITLE_CHARS)? },
    setting! { "description", "Description", ..=300, "Public text below the title, such as how to reach support",
    |page| page.description },
    setting! { "language", "Language", FieldType::Language, "The language of the page and its feed; English by default",
    |page| page.language.clone(), |page, input| page.language = parse_language(input)? },
    setting! { "group", "Group", ..=255, "The group whose users manage the page, and whose agents it can show; empty = all of your groups",
    |page| page.group },
    setting! { "downtimes", "Announce downtimes", FieldType::Boolean,
    "List the times of the components' downtimes in the next 14 days, without their reasons",
    |page| format_bool(page.shows_downtimes), |page, input| page.shows_downtimes = parse_bool(input)? },
    setting! { "listener", "Serve on the status listener", FieldType::Boolean,
    "Also serve the page on a port that has nothing but status pages, by default 7950",
    |page| format_bool(page.is_on_listener), |page, input| page.is_on_listener = parse_bool(input)? },
];

/// A status page.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StatusPage {
    /// The page's ID.
    pub id: u32,
    /// The last part of its URL.
    pub name: String,
    /// The public heading.
    pub title: String,
    /// Public text below the heading.
    pub description: String,
    /// The code of the language that visitors see, such as `es`; empty = English.
    pub language: String,
    /// The group that it belongs to; 0 = all groups.
    pub group_id: GroupId,
    /// The group's name, or `id:ID` if an older version has deleted the group; empty = all groups.
    pub group: String,
    /// Whether it announces downtimes.
    pub shows_downtimes: bool,
    /// Whether the status listener serves it too.
    pub is_on_listener: bool,
    /// SHA-256 of the logo, in hex; empty = none.
    pub logo: String,
    /// The components, in display order.
    pub components: Vec<Component>,
}

impl StatusPage {
    /// Returns a page with the default settings.
    pub fn new(name: &str) -> StatusPage {
        StatusPage {
            name: name.to_owned(),
            title: name.to_owned(),
            shows_downtimes: true,
            ..StatusPage::default()
        }
    }

    /// Returns the value for [`SaveStatusPage::expected_version`].
    pub fn version(&self) -> String {
        self.settings_digest()
    }
}

impl Audited for StatusPage {
    const KIND: &'static str = "status page";

    fn identity(&self) -> (u32, &str) {
        (self.id, &self.name)
    }

    fn settings(&self) -> Vec<(&'static str, String)> {
        let components: Vec<String> = self.components.iter().map(Component::to_string).collect();
        let others = [("components", components.join("; ")), ("logo", self.logo.clone())];
        PAGE_SETTINGS.iter().map(|setting| (setting.name, (setting.get)(self))).chain(others).collect()
    }
}

fn not_found(name: &str) -> StoreError {
    StoreError::NotFound(format!("status page {name:?}; `elpis status-page list` lists all pages"))
}

/// Reads the pages in `scope`: all of them, or only the one with this name.
async fn read_pages(
    c: &mut MySqlConnection,
    scope: &Scope,
    name: Option<&str>,
) -> Result<Vec<StatusPage>, sqlx::Error> {
    type Row = (u32, String, String, String, u32, Option<String>, u8, u8, String, String, String);
    let query = sqlx::query_as(PAGES).bind(name).bind(name).bind_scope(scope);
    let rows: Vec<Row> = query.fetch_all(&mut *c).await?;
    let mut pages = Vec::new();
    for (id, name, title, description, group_id, group, downtimes, listener, logo, stored, language) in rows {
        pages.push(StatusPage {
            id,
            name,
            title,
            description,
            language,
            group_id: GroupId(group_id),
            group: group.or_else(|| (group_id != 0).then(|| format!("id:{group_id}"))).unwrap_or_default(),
            shows_downtimes: downtimes != 0,
            is_on_listener: listener != 0,
            logo,
            components: serde_json::from_str(&stored).map_err(|error| sqlx::Error::Decode(error.into()))?,
        });
    }
    components::read_sources(c, &mut pages).await?;
    Ok(pages)
}

impl Store {
    /// Lists the status pages by name.
    #[boxed]
    pub async fn status_pages(&self) -> Result<Vec<StatusPage>, StoreError> {
        read!(self, "listing the status pages", |c| Ok(read_pages(c, self.scope(), None).await?))
    }

    /// Returns the status page with this name.
    #[boxed]
    pub async fn status_page(&self, name: &str) -> Result<StatusPage, StoreError> {
        read!(self, "reading a status page", |c| {
            read_pages(c, self.scope(), Some(name)).await?.pop().ok_or_else(|| not_found(name))
        })
    }

    /// Returns the media type and the content of a status page's logo.
    #[boxed]
    pub async fn status_page_logo(&self, id: u32) -> Result<Option<(String, Vec<u8>)>, StoreError> {
        read!(self, "reading the logo of a status page", |c| {
            Ok(sqlx::query_as(LOGO).bind(id).bind_scope(self.scope()).fetch_optional(&mut *c).await?)
        })
    }
}

impl ScopedStore {
    scoped_reads! {
        Store, |store| store;
        status_pages() -> Result<Vec<StatusPage>, StoreError>;
        status_page(name: &str) -> Result<StatusPage, StoreError>;
        status_page_logo(id: u32) -> Result<Option<(String, Vec<u8>)>, StoreError>;
        status_page_updates(page: Option<u32>) -> Result<Vec<IncidentUpdate>, StoreError>;
        suggest_components(search: &str) -> Result<Vec<Component>, StoreError>;
    }
}
