//! The description of a feature. Shared code knows features only through this data.

use crate::app::App;
use crate::auth::SystemDb;
use crate::config::Section;
use crate::http::operation::Operation;
use crate::resource::ResourcePages;
use crate::ui::agent_tabs::AgentTab;
use axum::Router;
use axum::routing::MethodRouter;
use futures_util::future::BoxFuture;
use std::sync::Arc;

/// Everything that a feature adds to the console.
pub struct Feature {
    /// The API operations.
    pub operations: &'static [&'static Operation],
    /// The GET routes of pages. A page that only offers a change refers to that change's operation.
    pub pages: &'static [Page],
    /// The POST routes of forms.
    pub forms: &'static [Page],
    /// The pages and forms that are derived from a [`Resource`](crate::resource::Resource).
    pub resources: &'static [ResourcePages],
    /// The pages that are tabs of an agent.
    pub agent_tabs: &'static [AgentTab],
    /// The part of the manual that the pages link to, as a path in `docs` without `.md`, with an optional anchor.
    pub manual: &'static str,
    /// The sections of configuration files.
    pub config: &'static [Section],
    /// Routes on the local socket that are not part of the API.
    pub local_routes: &'static [Page],
    /// Routes without a permission check, whose handlers authorize the request themselves.
    pub public_routes: fn() -> Router<Arc<App>>,
    /// Background work. It starts once the database is connected, and is dropped at shutdown.
    pub task: Option<Task>,
    /// Background work that needs no database. It must return after [`App::stop`], and may clean up first.
    pub supervisor: Option<Supervisor>,
}

type Task = for<'a> fn(&'a Arc<App>, &'a SystemDb) -> BoxFuture<'a, ()>;
type Supervisor = fn(&Arc<App>) -> BoxFuture<'_, ()>;

impl Feature {
    /// The defaults for omitted fields.
    pub const EMPTY: Feature = Feature {
        operations: &[],
        pages: &[],
        forms: &[],
        resources: &[],
        agent_tabs: &[],
        manual: "README",
        config: &[],
        local_routes: &[],
        public_routes: Router::new,
        task: None,
        supervisor: None,
    };

    /// Returns the pages, including those of the resources.
    pub fn all_pages(&self) -> impl Iterator<Item = &'static Page> + use<> {
        self.pages.iter().chain(self.resources.iter().flat_map(|resource| resource.pages.iter().flatten()))
    }

    /// Returns the forms, including those of the resources.
    pub fn all_forms(&self) -> impl Iterator<Item = &'static Page> + use<> {
        self.forms.iter().chain(self.resources.iter().flat_map(|resource| resource.forms.iter().flatten()))
    }
}

/// The route of a page or a form submission.
pub struct Page {
    /// The path, with parameter names in braces.
    pub path: &'static str,
    /// The operation that determines the required permission and the name in the audit log.
    pub operation: &'static Operation,
    /// For a form with several buttons: the submitted actions that select another operation.
    pub actions: FormActions,
    pub handler: fn() -> MethodRouter<Arc<App>>,
    /// Overrides [`Feature::manual`].
    pub manual: Option<&'static str>,
}

impl Page {
    /// Links the page to another part of the manual than the rest of its feature.
    pub const fn manual(self, section: &'static str) -> Page {
        Page { manual: Some(section), ..self }
    }
}

/// Values of a form's `order` field, each with the operation that it performs.
pub type FormActions = &'static [(&'static str, &'static Operation)];

/// Creates a [`Page`] from its path, operation and handler.
#[macro_export]
macro_rules! page {
    ($path:literal, $operation:expr, $handler:expr $(, actions: [$($action:expr),+])?) => {
        $crate::feature::Page { path: $path, operation: $operation, actions: &[$($($action),+)?], handler: || $handler, manual: None }
    };
}
pub use page;
