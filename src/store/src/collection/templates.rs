//! Templates: the shipped ones, and those that users have written (`tpolicy_template`).

use crate::collection::policies::{self, Catalog};
use crate::db::command::{CommandScope, GroupTargets, name_unavailable, top_group, writable_group};
use crate::db::keep_alive::compute;
use crate::db::named_object::{Audited, explain_duplicate, invalid};
use crate::db::pool::read;
use crate::db::quota::Quota;
use crate::db::scoped::scoped_reads;
use crate::db::statements::statements;
use crate::db::transaction::TxAbort;
use crate::monitoring::alerts::tag_access;
use crate::{
    Applied, AuditAction, Command, RULE_SETTINGS, RuleSettings, ScopedStore, Store, StoreError, boxed,
};
use async_trait::async_trait;
use elpis_agent_protocol::sha256_hex;
use elpis_i18n::mark;
use elpis_monitor::format::ellipsize;
use elpis_monitor::normalize_name;
use elpis_monitor::setting::apply_changes;
use elpis_regex::Budget;
use elpis_templates::{Template, shipped};
use sqlx::mysql::MySqlConnection;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Maximum number of custom templates.
pub const MAX_TEMPLATES: usize = 500;
const QUOTA: Quota =
    Quota { refusal: StoreError::Conflict, ..Quota::new(MAX_TEMPLATES as u64, mark("templates")) };
/// The number of characters of a document that the audit log records besides its hash.
const AUDITED_CHARS: usize = 4000;

statements! {
    ALL = "SELECT id, name, id_group, source, utimestamp FROM tpolicy_template";
    INSERT = "INSERT INTO tpolicy_template (name, id_group, source, utimestamp) VALUES (?,?,?,?)";
    UPDATE = "UPDATE tpolicy_template SET name=?, id_group=?, source=?, utimestamp=? WHERE id=?";
    DELETE = "DELETE FROM tpolicy_template WHERE id=?";
}

/// A template with its owner and its uses.
#[derive(Clone, Debug, PartialEq)]
pub struct TemplateRow {
    /// ID; 0 = shipped.
    pub id: u32,
    /// The name.
    pub name: String,
    /// The name of the group that owns it; empty = none.
    pub group: String,
    /// Whether it is part of the product, and therefore read-only.
    pub shipped: bool,
    /// The YAML document, or [`HIDDEN_VALUE`](crate::HIDDEN_VALUE) if it has arguments that the reader may not see.
    pub source: String,
    /// The template, or why this version cannot read it.
    pub template: Result<Template, String>,
    /// The names of the visible policies that use it.
    pub policies: Vec<String>,
    /// Time of the last change, in Unix seconds; 0 = shipped.
    pub updated_at: i64,
}

/// A template as it is stored or shipped. It is parsed only when it is needed.
#[derive(Clone, Debug)]
pub(crate) struct StoredTemplate {
    /// 0 = shipped.
    pub(crate) id: u32,
    pub(crate) name: String,
    pub(crate) group: u32,
    pub(crate) source: String,
    updated_at: i64,
}

impl StoredTemplate {
    pub(crate) fn parse(&self) -> Result<Arc<Template>, String> {
        match shipped().iter().find(|one| self.id == 0 && one.source == self.source) {
            Some(template) => Ok(Arc::new(template.clone())),
            None => Template::parse(&self.source).map(Arc::new),
        }
    }
}

/// A template, with its owner's name for the audit log.
struct AuditedTemplate<'a>(&'a StoredTemplate, String);

impl Audited for AuditedTemplate<'_> {
    const KIND: &'static str = "template";

    fn identity(&self) -> (u32, &str) {
        (self.0.id, &self.0.name)
    }

    fn settings(&self) -> Vec<(&'static str, String)> {
        let source = &self.0.source;
        vec![
            ("group", self.1.clone()),
            ("source", ellipsize(source, AUDITED_CHARS)),
            ("sha256", sha256_hex(source.as_bytes())),
        ]
    }
}

/// Reads all templates, sorted by name. A custom template replaces one of the same name that a later version ships.
pub(crate) async fn load(c: &mut MySqlConnection) -> Result<Vec<StoredTemplate>, sqlx::Error> {
    let rows: Vec<(u32, String, u32, String, i64)> = sqlx::query_as(ALL).fetch_all(&mut *c).await?;
    // The first use parses all shipped templates, which on a busy node takes longer than a transaction may be idle.
    static ARE_PARSED: AtomicBool = AtomicBool::new(false);
    if !ARE_PARSED.load(Ordering::Relaxed) {
        compute(c, || _ = shipped()).await?;
        ARE_PARSED.store(true, Ordering::Relaxed);
    }
    let built_in = shipped().iter().map(|one| (0, one.name.clone(), 0, one.source.clone(), 0));
    let to_template =
        |(id, name, group, source, updated_at)| StoredTemplate { id, name, group, source, updated_at };
    let mut all: Vec<StoredTemplate> = rows.into_iter().chain(built_in).map(to_template).collect();
    all.sort_by_cached_key(|one| normalize_name(&one.name));
    all.dedup_by_key(|one| normalize_name(&one.name));
    Ok(all)
}

pub(crate) fn not_found(name: &str) -> StoreError {
    StoreError::NotFound(format!("template {name:?}; `elpis template list` shows them"))
}

/// Parses a document. Rule settings are defined in this crate, so they are validated here.
pub(crate) fn parse(source: &str) -> Result<Template, StoreError> {
    let template = Template::parse(source).map_err(|why| invalid("source", &why))?;
    for rule in &template.rules {
        let mut literal = rule.settings.clone();
        let is_known = |name: &str| RULE_SETTINGS.iter().any(|setting| setting.name == name);
        literal.retain(|name, value| !is_known(name) || !value.contains("{{"));
        apply_changes(RULE_SETTINGS, &mut RuleSettings::default(), &literal)
            .map_err(|why| invalid("source", &format!("rule {}: {why}", rule.name)))?;
    }
    Ok(template)
}

/// Fails unless the caller may change a template.
fn require_editable(
    catalog: &Catalog,
    template: &StoredTemplate,
    hidden: StoreError,
) -> Result<(), StoreError> {
    let scope = CommandScope::current();
    if template.id == 0 {
        let text = format!(
            "the template {} is shipped with Elpis and cannot be changed; copy it under another name",
            template.name
        );
        return Err(StoreError::Conflict(text));
    }
    if catalog.is_template_visible(template, &scope.view) {
        scope.require_write(template.group)
    } else {
        Err(hidden)
    }
}

/// Creates the template that the document names, or replaces it.
#[derive(Clone, Debug, Default)]
pub struct SaveTemplate {
    /// The YAML document.
    pub source: String,
    /// The name of the group that owns it, or empty for none; `None` = unchanged, or the caller's group.
    pub group: Option<String>,
    /// Whether to fail if the template exists.
    pub create_only: bool,
}

impl SaveTemplate {
    async fn owner(&self, c: &mut MySqlConnection, before: Option<&StoredTemplate>) -> Result<u32, TxAbort> {
        Ok(match (self.group.as_deref().map(str::trim), before) {
            (None, Some(before)) => before.group,
            (None | Some(""), _) if CommandScope::current().is_limited() => top_group(c).await?.0.0,
            (None | Some(""), _) => 0,
            (Some(name), _) => writable_group(c, name).await?.0,
        })
    }
}

#[async_trait]
impl Command for SaveTemplate {
    /// The template's ID.
    type Output = u32;
    const DESCRIPTION: &'static str = "saving a template";

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<u32>, TxAbort> {
        let text = self.source.clone();
        let template = compute(c, move || Budget::default().run(|| parse(&text))).await??;
        let (tags, Template { name, source, .. }) = (template.alert_tags(), template);
        let mut catalog = Catalog::lock(c).await?;
        let before = catalog.template(&name).cloned();
        match &before {
            Some(before) if self.create_only && before.id != 0 => return Err(name_unavailable(&name).into()),
            Some(before) => require_editable(&catalog, before, name_unavailable(&name))?,
            None => {
                let custom = catalog.templates.iter().filter(|one| one.id != 0);
                QUOTA.require(custom.map(|one| (one.group, 1)), 1)?;
            }
        }
        let group = self.owner(c, before.as_ref()).await?;
        let mut after = StoredTemplate {
            id: before.as_ref().map_or(0, |one| one.id),
            name,
            group,
            source,
            updated_at: now,
        };
        if before.as_ref().is_some_and(|before| (before.group, &before.source) == (group, &after.source)) {
            return Ok(Applied { output: after.id, affected: Vec::new() });
        }
        tag_access::require_assignable(c, vec![(group, tags)], now).await?;
        let query = sqlx::query(if before.is_some() { UPDATE } else { INSERT });
        let query = query.bind(&after.name).bind(group).bind(&after.source).bind(now);
        let query = if before.is_some() { query.bind(after.id) } else { query };
        let result =
            query.execute(&mut *c).await.map_err(|error| explain_duplicate(error, "name", &after.name))?;
        if before.is_none() {
            after.id = u32::try_from(result.last_insert_id()).unwrap_or(0);
        }
        let audited = AuditedTemplate(&after, catalog.group_name(group));
        let mut affected = Vec::from_iter(match &before {
            Some(before) => AuditedTemplate(before, catalog.group_name(before.group)).audit_change(&audited),
            None => Some(audited.audit(AuditAction::Added)),
        });
        catalog.replace_template(after.clone());
        affected.extend(Box::pin(policies::follow_template(c, &catalog, &after, now)).await?);
        Ok(Applied { output: after.id, affected })
    }
}

/// Deletes a template that no policy uses.
#[derive(Clone, Debug)]
pub struct DeleteTemplate(pub String);

#[async_trait]
impl Command for DeleteTemplate {
    type Output = ();
    const DESCRIPTION: &'static str = "deleting a template";

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    async fn apply(&self, c: &mut MySqlConnection, _: i64) -> Result<Applied<()>, TxAbort> {
        let catalog = Catalog::lock(c).await?;
        let template = catalog.template(&self.0).ok_or_else(|| not_found(&self.0))?;
        require_editable(&catalog, template, not_found(&self.0))?;
        if catalog.policies_using(&template.name).next().is_some() {
            let names = catalog.visible_users(&template.name, &CommandScope::current().view).join(", ");
            let text = format!(
                "the template {} is in use; first remove it from these policies: {names}",
                template.name
            );
            return Err(StoreError::Conflict(text).into());
        }
        sqlx::query(DELETE).bind(template.id).execute(&mut *c).await?;
        let audited = AuditedTemplate(template, catalog.group_name(template.group));
        Ok(Applied::single((), audited.audit(AuditAction::Deleted)))
    }
}

fn to_row(catalog: &Catalog, stored: &StoredTemplate, reader: &Store) -> TemplateRow {
    let (mut template, editable) = (stored.parse().map(Arc::unwrap_or_clone), reader.editable());
    // Whoever may apply a template can edit the checks that it adds.
    let may_apply = !editable.is_empty() && catalog.is_template_visible(stored, editable);
    let is_concealed = stored.id != 0
        && !may_apply
        && template.as_mut().map_or(true, |template| {
            template.conceal();
            template.source.is_empty()
        });
    TemplateRow {
        id: stored.id,
        name: stored.name.clone(),
        group: catalog.group_name(stored.group),
        shipped: stored.id == 0,
        source: if is_concealed { crate::HIDDEN_VALUE.to_owned() } else { stored.source.clone() },
        template,
        policies: catalog.visible_users(&stored.name, reader.scope()),
        updated_at: stored.updated_at,
    }
}

impl Store {
    /// Returns the shipped and custom templates, sorted by name.
    #[boxed]
    pub async fn templates(&self) -> Result<Vec<TemplateRow>, StoreError> {
        let catalog = read!(self, "reading templates", |c| Catalog::load(c).await)?;
        let mut rows = Vec::new();
        for stored in &catalog.templates {
            if catalog.is_template_visible(stored, self.scope()) {
                rows.push(to_row(&catalog, stored, self));
                // Parsing all of them can take long, and the caller may have given up.
                tokio::task::yield_now().await;
            }
        }
        Ok(rows)
    }

    /// Returns the template with this name, ignoring case.
    #[boxed]
    pub async fn template(&self, name: &str) -> Result<TemplateRow, StoreError> {
        let catalog = read!(self, "reading a template", |c| Catalog::load(c).await)?;
        Ok(to_row(&catalog, catalog.visible_template(name, self.scope())?, self))
    }
}

impl ScopedStore {
    scoped_reads! {
        Store, |store| store;
        templates() -> Result<Vec<TemplateRow>, StoreError>;
        template(name: &str) -> Result<TemplateRow, StoreError>;
    }
}
