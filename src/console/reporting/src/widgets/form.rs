//! The form fields for a widget's settings.

use elpis_console_core::http::error::ApiError;
use elpis_console_core::ui::form::selector_count;
use elpis_console_core::ui::form::{FormState, Picker, shown_when};
use elpis_monitor::SettingValues;
use elpis_reports::labels::group_label;
use elpis_reports::widgets::definition::{TYPES, find_type};
use elpis_store::ScopedStore;
use maud::{Markup, html};

/// Removes the settings that the selected type does not have, because a browser also submits hidden fields.
pub(crate) fn applicable(mut values: SettingValues) -> SettingValues {
    if let Some(widget_type) = values.get("type").and_then(|name| find_type(name)) {
        values.retain(|key, _| !widget_type.lacks(key));
    }
    values
}

/// Shows a field only for the types that have its setting.
fn for_setting(key: &str, field: &Markup) -> Markup {
    let types: Vec<&str> = TYPES.iter().filter(|one| !one.lacks(key)).map(|one| one.name).collect();
    shown_when("type", &types, field)
}

/// Returns the options of a drop-down list. They include `current`, so that saving never drops a reference unnoticed.
fn options(empty_label: &str, mut objects: Vec<(String, String)>, current: &str) -> Vec<(String, String)> {
    objects.insert(0, (String::new(), empty_label.to_owned()));
    if objects.iter().all(|(key, _)| key != current) {
        objects.push((current.to_owned(), format!("{current} (missing)")));
    }
    objects
}

/// Renders the fields that select what a widget shows. `for_setting` limits each to the types that have it.
pub(crate) async fn source_fields(
    store: &ScopedStore,
    form: &FormState,
    for_setting: fn(&str, &Markup) -> Markup,
) -> Result<Markup, ApiError> {
    let (groups, saved) = (store.groups().await?, store.saved_graphs().await?);
    let groups =
        groups.iter().map(|group| (group.name.clone(), group_label(&group.name).to_owned())).collect();
    let names: Vec<String> = saved.iter().map(|graph| graph.name.to_lowercase()).collect();
    let graphs = saved.iter().zip(&names).map(|(graph, name)| {
        let is_unique = names.iter().filter(|other| *other == name).count() == 1;
        let key = if is_unique { graph.name.clone() } else { format!("id:{}", graph.id) };
        (key, format!("{} ({})", graph.name, group_label(&graph.group)))
    });
    let graphs = options("None: select modules below", graphs.collect(), form.get("graph"));
    Ok(html! {
        (for_setting("graph", &form.field("graph", "Saved graph").select(graphs)))
        (for_setting("group", &form.field("group", "Group").hint("Includes its subgroups.").select(options("All groups", groups, form.get("group")))))
        (for_setting("agent", &form.field("agent", "Agents").placeholder("All agents").selector(Picker::Agent)))
        (for_setting("module", &form.field("module", "Modules").selector(Picker::ModuleName)))
        (selector_count("agent", "module", "group"))
    })
}

pub(crate) async fn fields(store: &ScopedStore, form: &FormState) -> Result<Markup, ApiError> {
    let source = Box::pin(source_fields(store, form, for_setting)).await?;
    let tiles = [("agents", "Agents"), ("groups", "Groups"), ("modules", "Modules")];
    let ranks = [("highest", "Highest current values"), ("lowest", "Lowest current values")];
    Ok(html! {
        (form.field("type", "Type").select(TYPES.iter().map(|one| (one.name, one.label))))
        (form.field("title", "Title").hint("Optional. The default describes what the widget shows.").text())
        (for_setting("tiles", &form.field("tiles", "Tiles").select(tiles)))
        (source)
        (for_setting("min", &form.field("min", "Start of the scale").placeholder("0").text()))
        (for_setting("max", &form.field("max", "End of the scale").placeholder("100").text()))
        (for_setting("rank", &form.field("rank", "Show").select(ranks)))
        (for_setting("limit", &form.field("limit", "Number of rows").placeholder("10").number()))
        (for_setting("target", &form.field("target", "Target in percent").placeholder("99.9").hint("Optional. Critical counts as down. Scheduled downtime is excluded.").text()))
        (for_setting("text", &form.field("text", "Text").hint("Shown as plain text.").multiline()))
    })
}
