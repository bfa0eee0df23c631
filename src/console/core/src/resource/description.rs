//! The texts, operations and routes of a resource.

use super::{Resource, deletion, form, list};
use crate::app::App;
use crate::feature::Page;
use crate::http::operation::Operation;
use crate::http::query::Query;
use crate::http::routing::{get, post};
use crate::ui::url_encode;
use axum::extract::{FromRequestParts, Path};
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use axum::routing::MethodRouter;
use elpis_monitor::SettingValues;
use elpis_store::SaveMode;
use std::sync::Arc;

/// The texts of a resource's pages, which translate them. Both nouns must be [countable](elpis_i18n::countable).
pub struct Description {
    /// Such as `sync remote`.
    pub noun: &'static str,
    /// The noun in buttons and counts, such as `remote`.
    pub short_noun: &'static str,
    /// The heading of the list.
    pub title: &'static str,
    pub subtitle: &'static str,
    /// What such an object does, for the empty list. Text in backticks is code.
    pub purpose: &'static str,
    /// The key of the name in requests, forms and files. If a setting has this name, objects can be renamed.
    pub name_key: &'static str,
    pub name_hint: &'static str,
    /// What deleting an object causes.
    pub deletion: &'static str,
    /// The confirmation of a change; empty = the usual one.
    pub saved: &'static str,
    /// The interval at which the list is refreshed, in seconds; 0 = never.
    pub refresh_s: u32,
    /// Whether the list starts with the newest object, so that files must have the reverse order.
    pub is_newest_first: bool,
}

impl Description {
    /// Returns the defaults.
    pub const fn new(noun: &'static str, title: &'static str) -> Description {
        Description {
            noun,
            short_noun: noun,
            title,
            subtitle: "",
            purpose: "",
            name_key: "name",
            name_hint: "It cannot be changed later.",
            deletion: "",
            saved: "",
            refresh_s: 0,
            is_newest_first: false,
        }
    }
}

/// The operations that authorize and audit the pages. `add` and `set` may be the same one.
pub struct Operations {
    pub list: &'static Operation,
    pub add: &'static Operation,
    pub set: &'static Operation,
    pub delete: &'static Operation,
}

impl Operations {
    /// Returns what `add` may do.
    pub(super) fn add_mode(&self) -> SaveMode {
        if self.add.name == self.set.name { SaveMode::AddOrChange } else { SaveMode::Add }
    }
}

/// The routes of the pages. One without a parameter takes the key as `?name=`.
pub struct Routes {
    pub list: &'static str,
    /// The form for a new object. This may be the route of the list, which then has the form below it, or `edit`.
    pub add: &'static str,
    /// Empty if there is no such page.
    pub edit: &'static str,
    pub delete: &'static str,
    /// The feature's own page for one object, which then has the buttons; empty = none.
    pub detail: &'static str,
    /// Whether the list is only for those who may add to it.
    pub is_for_editors: bool,
}

impl Routes {
    pub const fn new(
        list: &'static str,
        add: &'static str,
        edit: &'static str,
        delete: &'static str,
    ) -> Routes {
        Routes { list, add, edit, delete, detail: "", is_for_editors: false }
    }

    pub const fn with_detail(self, detail: &'static str) -> Routes {
        Routes { detail, ..self }
    }

    pub const fn for_editors(self) -> Routes {
        Routes { is_for_editors: true, ..self }
    }

    /// Returns the page to which the forms of an object return.
    pub(super) fn back(&self, key: &str) -> String {
        if self.detail.is_empty() { self.list.to_owned() } else { url(self.detail, key) }
    }
}

pub(super) fn url(route: &str, key: &str) -> String {
    match route.split_once('{').zip(route.split_once('}')) {
        Some(((start, _), (_, end))) => format!("{start}{}{end}", url_encode(key)),
        None => format!("{route}?name={}", url_encode(key)),
    }
}

/// Extracts the key that [`url`] has encoded; empty = none.
pub(super) struct Key(pub(super) String);

impl FromRequestParts<Arc<App>> for Key {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, app: &Arc<App>) -> Result<Key, Response> {
        let path = Option::<Path<String>>::from_request_parts(parts, app).await;
        if let Some(Path(key)) = path.map_err(IntoResponse::into_response)? {
            return Ok(Key(key));
        }
        let Query(mut query) = Query::<SettingValues>::from_request_parts(parts, app).await?;
        Ok(Key(query.remove("name").unwrap_or_default()))
    }
}

/// The pages and forms of one resource.
pub struct ResourcePages {
    pub(crate) pages: [Option<Page>; 4],
    pub(crate) forms: [Option<Page>; 3],
}

/// Returns the entry for [`Feature::resources`](crate::feature::Feature::resources).
pub const fn pages<R: Resource>() -> ResourcePages {
    const fn page(
        path: &'static str,
        operation: &'static Operation,
        handler: fn() -> MethodRouter<Arc<App>>,
    ) -> Option<Page> {
        if path.is_empty() {
            None
        } else {
            Some(Page { path, operation, actions: &[], handler, manual: None })
        }
    }
    let (routes, Operations { list, add, set, delete }) = (R::ROUTES, R::OPERATIONS);
    // `==` is not available for texts in a constant.
    let add_form = if routes.add.eq_ignore_ascii_case(routes.edit) { "" } else { routes.add };
    let add_page = if add_form.eq_ignore_ascii_case(routes.list) { "" } else { add_form };
    ResourcePages {
        pages: [
            page(routes.list, if routes.is_for_editors { add } else { list }, || get(list::show::<R>)),
            page(add_page, add, || get(form::show_new::<R>)),
            page(routes.edit, set, || get(form::show::<R>)),
            page(routes.delete, delete, || get(deletion::confirm::<R>)),
        ],
        forms: [
            page(add_form, add, || post(form::submit_new::<R>)),
            page(routes.edit, set, || post(form::submit::<R>)),
            page(routes.delete, delete, || post(deletion::submit::<R>)),
        ],
    }
}
