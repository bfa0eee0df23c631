//! Menus, assembled from the entries that the features declare.

use crate::app::App;
use crate::auth::Caller;
use crate::feature::Feature;
use crate::http::error::ApiError;
use elpis_access::Access;
use std::pin::Pin;

/// A list of links.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Menu {
    /// The main navigation.
    Main,
    /// The tabs of the Dashboards section.
    Dashboards,
    /// The tabs of the Reports section.
    Reports,
    /// The tabs of an agent. Their paths start with `/agents/` and a parameter.
    Agent,
    /// A panel of the Settings index.
    Settings(Topic),
    /// The buttons at the top of the Cluster page.
    Cluster,
}

/// The topic of a panel in the Settings index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topic {
    Alerts,
    Monitoring,
    Access,
    Data,
    System,
}

impl Topic {
    /// All topics with their headings, in display order.
    pub const ALL: [(Topic, &str); 5] = [
        (Topic::Alerts, "Alerts"),
        (Topic::Monitoring, "Monitoring"),
        (Topic::Access, "Access"),
        (Topic::Data, "Data"),
        (Topic::System, "System"),
    ];
}

/// Resolves to an entry's summary, or to `None` if the entry does not apply to this node.
pub type SummaryFuture<'a> = Pin<Box<dyn Future<Output = Result<Option<String>, ApiError>> + Send + 'a>>;
type SummaryLoader = for<'a> fn(&'a Caller, &'a App) -> SummaryFuture<'a>;

enum Summary {
    Fixed(&'static str),
    Loaded(SummaryLoader),
}

/// A link to one of a feature's pages. It is shown only to users who may open that page.
pub struct MenuEntry {
    menu: Menu,
    /// The sort key within the menu.
    position: u16,
    pub path: &'static str,
    pub label: &'static str,
    summary: Summary,
    /// Further terms that find the entry in a search of the settings. They are not displayed.
    pub keywords: &'static [&'static str],
    /// Whether phones show this entry of the main navigation only under More.
    pub(crate) is_secondary: bool,
}

impl MenuEntry {
    pub const fn new(menu: Menu, position: u16, path: &'static str, label: &'static str) -> MenuEntry {
        MenuEntry {
            menu,
            position,
            path,
            label,
            summary: Summary::Fixed(""),
            keywords: &[],
            is_secondary: false,
        }
    }

    /// Moves the entry under More on phones, whose navigation bar has room for only five.
    pub const fn secondary(self) -> MenuEntry {
        MenuEntry { is_secondary: true, ..self }
    }

    /// Sets the text that the Settings index shows below the label.
    pub const fn with_summary(self, text: &'static str) -> MenuEntry {
        MenuEntry { summary: Summary::Fixed(text), ..self }
    }

    /// Sets a function that builds the summary from the current settings.
    pub const fn with_loader(self, loader: SummaryLoader) -> MenuEntry {
        MenuEntry { summary: Summary::Loaded(loader), ..self }
    }

    /// Sets search terms that the label or summary may lack.
    pub const fn with_keywords(self, keywords: &'static [&'static str]) -> MenuEntry {
        MenuEntry { keywords, ..self }
    }

    /// Returns the summary, or `None` if the entry does not apply to this node.
    pub async fn summary(&self, caller: &Caller, app: &App) -> Result<Option<String>, ApiError> {
        match self.summary {
            Summary::Fixed(text) => Ok(Some(text.to_owned())),
            Summary::Loaded(loader) => loader(caller, app).await,
        }
    }
}

/// Returns the entries of a menu whose pages `access` may open, in display order.
pub fn entries(features: &[&Feature], menu: Menu, access: &Access) -> Vec<&'static MenuEntry> {
    let mut entries = Vec::new();
    for feature in features {
        let may_open =
            |path| feature.all_pages().any(|page| page.path == path && access.has(page.operation.permission));
        entries.extend(feature.menu.iter().filter(|entry| entry.menu == menu && may_open(entry.path)));
    }
    entries.sort_by_key(|entry| entry.position);
    entries
}
