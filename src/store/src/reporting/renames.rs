//! Updates the widgets and report items that name a renamed agent or module.

use super::dashboards::Widget;
use super::reports::items;
use super::share_links::{ObjectEdit, SharedObject};
use super::widgets::{MAX_NAMES_CHARS, PatternGroups, SourceResolver};
use crate::db::command::CommandScope;
use crate::db::entity::{Cascade, Entity};
use crate::db::keep_alive::KeepAlive;
use crate::db::renames::{Renames, Selector, fits};
use crate::db::statements::{by_role, statements};
use crate::db::transaction::TxAbort;
use crate::monitoring::alerts::{GROUP_TREE, with_descendants};
use elpis_monitor::alert::{RewriteLimits, Scope, name_list};
use sqlx::mysql::MySqlConnection;

const LIMITS: RewriteLimits =
    RewriteLimits { may_add: false, accepts: |scope| fits(scope, MAX_NAMES_CHARS, MAX_NAMES_CHARS) };

statements! {
    LOCK_DASHBOARDS = "SELECT id_dashboard, name, id_group, widgets FROM tdashboard ORDER BY id_dashboard FOR UPDATE";
    SET_WIDGETS = "UPDATE tdashboard SET widgets=? WHERE id_dashboard=?";
    LOCK_REPORTS = "SELECT id_report, name, id_group FROM treport ORDER BY id_report FOR UPDATE";
}

pub(super) const ENTITY: Entity = Entity {
    statements: by_role! { Console: STATEMENTS; },
    cascade: Some(|c, change| Box::pin(cascade(c, change))),
    ..Entity::EMPTY
};

async fn cascade(c: &mut MySqlConnection, change: Cascade<'_>) -> Result<(), TxAbort> {
    let Cascade::Renamed(renames) = change else { return Ok(()) };
    super::status_pages::hide_secrets(c, &renames.all).await?;
    let view = CommandScope::current().view;
    let resolver = SourceResolver::read(c, &view).await?;
    let tree = sqlx::query_as(GROUP_TREE).fetch_all(&mut *c).await?;
    let mut follower = Follower { renames, view, resolver, tree, keep_alive: KeepAlive::start() };

    let dashboards: Vec<(u32, String, u32, String)> =
        sqlx::query_as(LOCK_DASHBOARDS).fetch_all(&mut *c).await?;
    for (id, name, owner, json) in dashboards {
        let mut widgets: Vec<Widget> =
            serde_json::from_str(&json).map_err(|error| sqlx::Error::Decode(error.into()))?;
        if follower.follow(c, &format!("dashboard {name:?}"), owner, &mut widgets).await? {
            let edit = ObjectEdit::begin(c, SharedObject::Dashboard(id)).await?;
            let json = serde_json::json!(widgets).to_string();
            sqlx::query(SET_WIDGETS).bind(json).bind(id).execute(&mut *c).await?;
            edit.finish(c).await?;
        }
    }

    let reports: Vec<(u32, String, u32)> = sqlx::query_as(LOCK_REPORTS).fetch_all(&mut *c).await?;
    let mut all_items = items::read(c, &crate::Scope::All, None).await?;
    for (id, name, owner) in reports {
        let mut widgets = all_items.remove(&id).unwrap_or_default();
        if follower.follow(c, &format!("report {name:?}"), owner, &mut widgets).await? {
            items::replace(c, id, &widgets).await?;
        }
    }
    Ok(())
}

struct Follower<'a> {
    renames: &'a Renames,
    view: crate::Scope,
    resolver: SourceResolver,
    tree: Vec<(u32, u32, u8)>,
    keep_alive: KeepAlive,
}

impl Follower<'_> {
    /// Updates the widgets of one dashboard or report, and returns whether any changed.
    async fn follow(
        &mut self,
        c: &mut MySqlConnection,
        label: &str,
        owner: u32,
        widgets: &mut [Widget],
    ) -> Result<bool, sqlx::Error> {
        self.keep_alive.tick(c).await?;
        let mut selectors = Vec::new();
        for Widget { source, .. } in widgets {
            let groups = with_descendants(&self.tree, source.group_id.unwrap_or(0));
            let scope = Scope {
                modules: source.module.clone(),
                agents: source.agent.clone(),
                groups,
                policy_agents: None,
            };
            let is_visible = self.view.contains(owner) && self.resolver.describe(source).is_some();
            selectors.push((source, Selector::new(label.to_owned(), is_visible, owner, scope)));
        }
        let changed = self.renames.follow(c, selectors, LIMITS).await?;
        let has_changed = !changed.is_empty();
        for (source, scope) in changed {
            self.replace_list((&mut source.agent, &mut source.agent_groups), scope.agents);
            self.replace_list((&mut source.module, &mut source.module_groups), scope.modules);
        }
        Ok(has_changed)
    }

    /// Records the groups of the new entries, so that users of other groups cannot read the new names.
    fn replace_list(&self, (list, groups): (&mut String, &mut PatternGroups), new: String) {
        let has = |list: &str, text: &str| name_list::entries(list).any(|entry| entry.text == text);
        groups.retain(|text, _| has(&new, text) || !has(list, text));
        for entry in name_list::entries(&new).filter(|entry| !has(list, entry.text)) {
            let renamed = self
                .renames
                .all
                .iter()
                .filter(|one| entry.matches(&one.to, "") || entry.matches(&one.agent.name, ""));
            groups.insert(entry.text.to_owned(), renamed.map(|one| one.agent.group.0).collect());
        }
        *list = new;
    }
}
