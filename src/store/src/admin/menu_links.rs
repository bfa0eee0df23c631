//! Links to other websites in the console's menu. All users see the same links.

use crate::DbRole::Console;
use crate::db::entity::Entity;
use crate::db::named_object::{Audited, explain_duplicate, invalid, parse_name, require_table};
use crate::db::pool::read;
use crate::db::schema_state::or_default_before_migration;
use crate::db::scoped::ungrouped_reads;
use crate::db::statements::{by_role, statements};
use crate::db::transaction::TxAbort;
use crate::{Applied, AuditAction, Command, ScopedStore, Store, StoreError, boxed};
use async_trait::async_trait;
use elpis_monitor::custom_field::{CustomFieldType, FieldDefinition, display};
use elpis_monitor::normalize_name;
use elpis_monitor::setting::check_length;
use sqlx::mysql::MySqlConnection;

const MAX_LINKS: usize = 20;
const MAX_NAME_CHARS: usize = 40;
const MAX_URL_CHARS: usize = 2000;

statements! {
    LIST = "SELECT id_link, name, link FROM tlink ORDER BY name";
    LOCK = "SELECT id_link, name, link FROM tlink ORDER BY id_link FOR UPDATE";
    INSERT = "INSERT INTO tlink (name, link) VALUES (?,?)";
    UPDATE = "UPDATE tlink SET link=? WHERE id_link=?";
    DELETE = "DELETE FROM tlink WHERE id_link=?";
}

pub(crate) const ENTITY: Entity = Entity {
    grants: &[("tlink", &[(Console, "SIUD")])],
    statements: by_role! { Console: STATEMENTS; },
    ..Entity::EMPTY
};

/// A link in the menu.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MenuLink {
    id: u32,
    /// The link's label, which identifies it regardless of case.
    pub name: String,
    /// The stored URL.
    pub url: String,
}

impl MenuLink {
    /// Returns whether the URL may be rendered as a link. A row that was written with SQL may have any URL.
    pub fn is_valid(&self) -> bool {
        parse_url(&self.url).is_ok()
    }

    /// Returns whether `name` identifies this link.
    pub fn has_name(&self, name: &str) -> bool {
        normalize_name(&self.name) == normalize_name(name)
    }
}

impl Audited for MenuLink {
    const KIND: &'static str = "menu link";

    fn identity(&self) -> (u32, &str) {
        (self.id, &self.name)
    }

    fn settings(&self) -> Vec<(&'static str, String)> {
        vec![("url", self.url.clone())]
    }
}

/// Validates an HTTP or HTTPS URL, and returns it with its scheme in lower case.
fn parse_url(input: &str) -> Result<String, String> {
    let url = check_length(input.trim(), MAX_URL_CHARS)?;
    let is_web = |scheme: &str| ["http", "https"].iter().any(|web| scheme.eq_ignore_ascii_case(web));
    let Some((_, rest)) = url.split_once("://").filter(|(scheme, _)| is_web(scheme)) else {
        return Err("enter a URL that starts with https:// or http://".to_owned());
    };
    if rest.split(['/', '?', '#']).next().is_some_and(|authority| authority.contains('@')) {
        return Err("remove the user name and password; every user can read this URL".to_owned());
    }
    // The host and the characters must meet the same rules as in a custom field.
    let field = display(
        &[FieldDefinition { name: "url".to_owned(), field_type: CustomFieldType::Link }],
        "url",
        &url,
    );
    field.link.ok_or_else(|| field.error.unwrap_or_default())
}

async fn read(c: &mut MySqlConnection, sql: &'static str) -> Result<Vec<MenuLink>, sqlx::Error> {
    let rows: Vec<(u32, String, String)> = sqlx::query_as(sql).fetch_all(c).await?;
    Ok(rows.into_iter().map(|(id, name, url)| MenuLink { id, name, url }).collect())
}

/// Returns the error for a name that no link has.
pub fn not_found(name: &str) -> StoreError {
    StoreError::NotFound(format!("menu link {name}; `elpis menu-link list` lists all links"))
}

/// Adds a link, or changes the URL of the link with this name.
#[derive(Clone, Debug)]
pub struct SetMenuLink {
    /// The link's label.
    pub name: String,
    /// An HTTP or HTTPS URL.
    pub url: String,
}

#[async_trait]
impl Command for SetMenuLink {
    type Output = ();
    const DESCRIPTION: &'static str = "saving a menu link";

    async fn apply(&self, c: &mut MySqlConnection, _: i64) -> Result<Applied<()>, TxAbort> {
        let name = parse_name("name", &self.name, MAX_NAME_CHARS)?;
        let url = parse_url(&self.url).map_err(|why| invalid("url", &why))?;
        let stored = require_table(read(c, LOCK).await)?;
        if let Some(before) = stored.iter().find(|link| link.has_name(&name)) {
            sqlx::query(UPDATE).bind(&url).bind(before.id).execute(c).await?;
            let change = before.audit_change(&MenuLink { url, ..before.clone() });
            return Ok(Applied { output: (), affected: change.into_iter().collect() });
        }
        if stored.len() >= MAX_LINKS {
            let text = format!("the menu can have at most {MAX_LINKS} links; delete one first");
            return Err(StoreError::Invalid(text).into());
        }
        let inserted = sqlx::query(INSERT).bind(&name).bind(&url).execute(c).await;
        let inserted = inserted.map_err(|error| explain_duplicate(error, "name", &name))?;
        let id = u32::try_from(inserted.last_insert_id()).unwrap_or(0);
        Ok(Applied::single((), MenuLink { id, name, url }.audit(AuditAction::Added)))
    }
}

/// Deletes the link with this name.
#[derive(Clone, Debug)]
pub struct DeleteMenuLink(pub String);

#[async_trait]
impl Command for DeleteMenuLink {
    type Output = ();
    const DESCRIPTION: &'static str = "deleting a menu link";

    async fn apply(&self, c: &mut MySqlConnection, _: i64) -> Result<Applied<()>, TxAbort> {
        let stored = or_default_before_migration(read(c, LOCK).await)?;
        let link = stored.iter().find(|link| link.has_name(&self.0)).ok_or_else(|| not_found(&self.0))?;
        sqlx::query(DELETE).bind(link.id).execute(c).await?;
        Ok(Applied::single((), link.audit(AuditAction::Deleted)))
    }
}

impl Store {
    /// Lists the menu links by name.
    #[boxed]
    pub async fn menu_links(&self) -> Result<Vec<MenuLink>, StoreError> {
        read!(self, "listing the menu links", |c| Ok(or_default_before_migration(read(c, LIST).await)?))
    }
}

impl ScopedStore {
    ungrouped_reads! {
        Store, |store| store;
        menu_links() -> Result<Vec<MenuLink>, StoreError>;
    }
}
