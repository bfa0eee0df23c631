//! Links to other websites in the console's menu. All users see the same links.

use crate::DbRole::Console;
use crate::db::command::setting;
use crate::db::entity::Entity;
use crate::db::named_object::parse_label;
use crate::db::record::{Query, Record, Table};
use crate::db::statements::{by_role, statements};
use elpis_monitor::custom_field::{CustomFieldType, FieldDefinition, display};
use elpis_monitor::setting::{FieldType, Setting, check_length};

const MAX_NAME_CHARS: usize = 40;
const MAX_URL_CHARS: usize = 2000;

statements! {
    LIST = "SELECT id_link, name, link FROM tlink ORDER BY name";
    LOCK = "SELECT id_link, name, link FROM tlink ORDER BY id_link FOR UPDATE";
    INSERT = "INSERT INTO tlink (name, link) VALUES (?,?)";
    UPDATE = "UPDATE tlink SET name=?, link=? WHERE id_link=?";
    DELETE = "DELETE FROM tlink WHERE id_link=?";
}

pub(crate) const ENTITY: Entity = Entity {
    grants: &[("tlink", &[(Console, "SIUD")])],
    statements: by_role! { Console: STATEMENTS; },
    ..Entity::EMPTY
};

/// A link in the menu.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MenuLink {
    id: u32,
    /// The link's label, which identifies it regardless of case.
    pub name: String,
    /// The stored URL.
    pub url: String,
}

impl Record for MenuLink {
    type Columns = (u32, String, String);
    const TABLE: Table = Table {
        noun: "menu link",
        list_command: "menu-link list",
        name_field: "name",
        max_rows: 20,
        statements: [LIST, LOCK, INSERT, UPDATE, DELETE],
    };
    const SETTINGS: &'static [Setting<Self>] = &[
        setting! { "url", "URL", FieldType::Text, "An https:// or http:// URL", |link| link.url.clone(), |link, input| link.url = parse_url(input)? },
    ];

    fn new(name: &str, _: i64) -> Result<Self, String> {
        Ok(MenuLink { name: parse_label(name, MAX_NAME_CHARS)?, ..MenuLink::default() })
    }

    fn from_columns((id, name, url): Self::Columns) -> Self {
        MenuLink { id, name, url }
    }

    fn bind(&self, query: Query) -> Query {
        query.bind(&self.name).bind(&self.url)
    }

    fn id_and_name(&self) -> (u32, &str) {
        (self.id, &self.name)
    }
}

/// Validates an HTTP or HTTPS URL, and returns it with its scheme in lower case.
/// A row that was written with SQL may have any URL, so check it before rendering a link.
pub fn parse_url(input: &str) -> Result<String, String> {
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
