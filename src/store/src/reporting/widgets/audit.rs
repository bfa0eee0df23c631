//! The audit records of dashboards and reports.

use crate::db::audit::values::Values;
use crate::db::named_object::Audited;
use crate::reporting::dashboards::Widget;
use crate::{AuditAction, AuditChange};
use serde_json::json;
use std::collections::BTreeSet;

/// An audited object that contains widgets.
pub(crate) trait HasWidgets: Audited {
    /// What users call one of its widgets.
    const ITEM: &'static str;

    fn widgets(&self) -> &[Widget];
}

/// Describes a widget for an audit record, which the caller also receives.
fn describe(widget: &Widget) -> String {
    let Some(names) = &widget.names else { return "restricted".to_owned() };
    let source = names.conditions().map(|(key, value)| format!("{key}={}", json!(value)));
    let options =
        widget.options.as_object().into_iter().flatten().map(|(key, value)| format!("{key}={value}"));
    options.chain(source).collect::<Vec<_>>().join(" ")
}

/// Returns the audit record of an object that was added or deleted.
pub(crate) fn audit_with_widgets<T: HasWidgets>(object: &T, action: AuditAction) -> AuditChange {
    let (id, name) = object.identity();
    let settings = object.settings().into_iter().filter(|(_, value)| !value.is_empty());
    let widgets = object.widgets().iter().map(|one| (format!("{} {}", T::ITEM, one.id), describe(one)));
    let values: Values = settings.map(|(name, value)| (name.to_owned(), value)).chain(widgets).collect();
    AuditChange::new(action, T::KIND, id, name).with_values(values)
}

/// Returns the audit record of a change; `None` = nothing differs.
pub(crate) fn audit_change<T: HasWidgets>(before: &T, after: &T) -> Option<AuditChange> {
    let (id, name) = before.identity();
    let empty = || AuditChange::new(AuditAction::Changed, T::KIND, id, name);
    let mut record = before.audit_change(after).unwrap_or_else(empty);
    let ids: BTreeSet<u32> = before.widgets().iter().chain(after.widgets()).map(|one| one.id).collect();
    for id in ids {
        let [old, new] = [before, after]
            .map(|object| object.widgets().iter().find(|one| one.id == id).map(describe).unwrap_or_default());
        record.changes.extend((old != new).then(|| (format!("{} {id}", T::ITEM), old, new)));
    }
    Some(record).filter(|record| !record.changes.is_empty())
}
