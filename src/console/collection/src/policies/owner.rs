//! The group that owns a template or a policy. An empty name stands for all groups.

use elpis_console_core::http::error::ApiError;
use elpis_console_core::http::operation::Operation;
use elpis_console_core::ui::layout::View;
use elpis_i18n::tr;
use elpis_reports::labels::group_label;
use elpis_store::ScopedStore;

/// Returns the names of the groups in which the user may perform `operation`.
async fn permitted_groups(
    view: &View,
    store: &ScopedStore,
    operation: &Operation,
) -> Result<Vec<String>, ApiError> {
    let groups = store.groups().await?.into_iter().filter(|group| view.may_in(operation, group.id));
    let all = view.caller.may_in_all_groups(operation).then(String::new);
    Ok(all.into_iter().chain(groups.map(|group| group.name)).collect())
}

/// Returns whether the user may perform `operation` on an object that `group` owns.
pub(crate) async fn may_change(
    view: &View,
    store: &ScopedStore,
    operation: &Operation,
    group: &str,
) -> Result<bool, ApiError> {
    Ok(permitted_groups(view, store, operation).await?.iter().any(|name| name == group))
}

/// Fails unless the user may perform `operation` on an object that `group` owns.
pub(crate) async fn require(
    view: &View,
    store: &ScopedStore,
    operation: &Operation,
    group: &str,
) -> Result<(), ApiError> {
    if may_change(view, store, operation, group).await? {
        return Ok(());
    }
    let owner = if group.is_empty() { tr("all groups") } else { group_label(group) };
    let text =
        tr!("Permission denied: this requires the permission {} in {owner}", operation.permission.name());
    Err(ApiError::new(axum::http::StatusCode::FORBIDDEN, text))
}

/// Returns the options of the Group field.
pub(crate) async fn options(
    view: &View,
    store: &ScopedStore,
    operation: &Operation,
) -> Result<Vec<(String, String)>, ApiError> {
    let option = |name: String| {
        let label = if name.is_empty() { tr("All groups") } else { group_label(&name) }.to_owned();
        (name, label)
    };
    Ok(permitted_groups(view, store, operation).await?.into_iter().map(option).collect())
}
