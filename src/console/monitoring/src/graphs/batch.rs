//! The graphs of a page that shows several, loaded together.

use super::chart::{Chart, Size};
use super::controls;
use super::range::TimeRange;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::ui::{View, ellipsize};
use elpis_i18n::html;
use elpis_monitor::ModuleId;
use elpis_store::{ModuleHistory, ModuleRow, ScopedStore};
use maud::Html;
use std::collections::{HashMap, HashSet};

pub struct Graphs {
    histories: HashMap<ModuleId, ModuleHistory>,
    range: TimeRange,
    highlight: Option<(i64, i64)>,
}

impl Graphs {
    /// Loads the histories of the numeric modules among `rows`.
    pub async fn load(
        store: &ScopedStore,
        rows: &[&ModuleRow],
        range: &TimeRange,
    ) -> Result<Graphs, ApiError> {
        let (mut rows, mut seen) = (rows.to_vec(), HashSet::new());
        rows.retain(|row| !row.module.is_text() && seen.insert(row.module.id));
        let histories = store.module_graphs(&rows, range.span, range.now).await?;
        Ok(Graphs { histories, range: range.clone(), highlight: None })
    }

    /// Shades a period in every graph.
    #[must_use]
    pub fn highlight(self, period: (i64, i64)) -> Graphs {
        Graphs { highlight: Some(period), ..self }
    }

    pub fn history(&self, module: ModuleId) -> Option<&ModuleHistory> {
        self.histories.get(&module)
    }

    /// Renders a notice if samples are missing.
    pub fn notice(&self) -> Html {
        let is_incomplete = self.histories.values().any(|history| history.history_unavailable);
        html! {
            @if is_incomplete { (controls::history_unavailable_notice()) }
            @if self.histories.values().any(|history| history.is_damaged) { (controls::damage_notice()) }
            @if self.histories.values().any(|history| history.is_discarded) { (controls::discard_notice()) }
        }
    }

    /// Renders one graph of loaded modules, with a title that links to its large form.
    pub fn card(&self, view: &View, title: &str, rows: &[&ModuleRow]) -> Html {
        self.card_with(view, title, rows, &html! {}, |_| {})
    }

    /// Like [`Graphs::card`], with a `remark` after the title, and a chart that `adjust` has changed.
    pub(super) fn card_with(
        &self,
        view: &View,
        title: &str,
        rows: &[&ModuleRow],
        remark: &Html,
        adjust: impl FnOnce(&mut Chart),
    ) -> Html {
        let loaded: Vec<_> =
            rows.iter().filter_map(|row| Some((*row, self.history(row.module.id)?))).collect();
        let ids: Vec<ModuleId> = loaded.iter().map(|(row, _)| row.module.id).collect();
        let Some((first, others)) = ids.split_first() else { return html! {} };
        let mut chart = Chart::of_modules(loaded, &self.range);
        chart.highlight = self.highlight;
        chart.is_named_by_title = matches!(rows, [row] if title.contains(&row.module.name));
        adjust(&mut chart);
        html! { div.graph-card {
            div.graph-head {
                a.graph-name href={"/modules/" (first) "?" (self.range.query()) @if !others.is_empty() { "&with=" (controls::join_ids(others)) }} {
                    (ellipsize(title, 80))
                }
                (remark)
                @if let Some(url) = controls::add_to_dashboard_url(view, None, &ids) {
                    a.graph-action href=(url) data-dialog title="Add to dashboard" aria-label={"Add to dashboard: " (ellipsize(title, 80))} {
                        svg.graph-icon viewBox="0 0 16 16" aria-hidden="true" { path d="M2 2h4v4H2zm8 0h4v4h-4zM2 10h4v4H2zm10-1v6m-3-3h6" {} }
                    }
                }
            }
            (chart.render(Size::Card))
        } }
    }
}
