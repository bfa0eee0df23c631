//! Applies changes to the widgets of a dashboard, or to the items of a report.

use super::{HEIGHTS, MAX_WIDGETS, WIDTHS, Widget};
use crate::StoreError;
use crate::db::command::CommandScope;
use crate::db::named_object::invalid;
use crate::db::transaction::TxAbort;
use crate::reporting::widgets::{SourceNames, SourceResolver, record_groups};
use serde_json::Value;
use sqlx::mysql::MySqlConnection;
use std::ops::RangeInclusive;

/// What a widget shows.
#[derive(Clone, Debug)]
pub struct WidgetContent {
    /// The type and its validated options.
    pub options: Value,
    /// The source.
    pub names: SourceNames,
    /// The width and height that the widget gets if it is new and has none.
    pub default_size: (u32, u32),
}

/// A new or changed widget. A field that is `None` keeps its value.
#[derive(Clone, Debug, Default)]
pub struct WidgetInput {
    /// The widget to change; `None` = a new one.
    pub id: Option<u32>,
    /// The content, which a new widget needs.
    pub content: Option<WidgetContent>,
    /// The width in columns.
    pub width: Option<u32>,
    /// The height in rows.
    pub height: Option<u32>,
    /// The stored widget that `content` was derived from. The change is refused if its settings have changed since.
    pub base: Option<Box<Widget>>,
}

/// A change to the widgets of a dashboard. A restricted widget can only be moved and resized.
#[derive(Clone, Debug)]
pub enum WidgetChange {
    /// Replaces all widgets, except for omitted ones that are restricted.
    Replace(Vec<WidgetInput>),
    /// Sets the order and the sizes. Omitted widgets stay, and unknown IDs are skipped.
    Arrange(Vec<WidgetInput>),
    /// Adds or changes one widget, and moves it to a position that is counted from 1.
    Put(WidgetInput, Option<u32>),
    /// Removes the widget with this ID.
    Remove(u32),
}

fn check_size(field: &str, size: u32, valid: &RangeInclusive<u32>) -> Result<u32, StoreError> {
    match valid.contains(&size) {
        true => Ok(size),
        false => Err(invalid(field, &format!("must be from {} to {}", valid.start(), valid.end()))),
    }
}

/// The terms that errors use for a list of widgets.
pub(crate) struct Container {
    pub(crate) name: &'static str,
    pub(crate) item: &'static str,
    /// What can be done with a restricted widget.
    pub(crate) rearrange: &'static str,
    pub(crate) not_found: fn(&str) -> StoreError,
}

impl Container {
    fn invalid_list(&self, why: &str) -> StoreError {
        invalid(&format!("{}s", self.item), why)
    }

    fn conflict(&self, id: u32, text: &str) -> StoreError {
        StoreError::Conflict(format!("{} {id} {text}", self.item))
    }

    fn restricted(&self, id: u32) -> StoreError {
        let action = self.rearrange;
        self.conflict(
            id,
            &format!("refers to objects in groups that you cannot view, so you can only {action} it"),
        )
    }

    /// Refuses an oversized list before any work is done.
    pub(crate) fn check_length(&self, change: &WidgetChange) -> Result<(), StoreError> {
        match change {
            WidgetChange::Replace(inputs) | WidgetChange::Arrange(inputs) if inputs.len() > MAX_WIDGETS => {
                Err(self.invalid_list(&format!("{} are listed; the maximum is {MAX_WIDGETS}", inputs.len())))
            }
            _ => Ok(()),
        }
    }
}

fn has_content(widget: &Widget, content: &WidgetContent) -> bool {
    widget.source.is_supported()
        && widget.options == content.options
        && widget.names.as_ref() == Some(&content.names)
}

/// Edits the widgets of one dashboard or report.
pub(crate) struct Editor<'a> {
    container: &'a Container,
    stored: &'a [Widget],
    resolver: &'a SourceResolver,
    /// The highest ID that any of its widgets has ever had.
    pub(crate) last_id: u32,
    /// The IDs of the widgets whose source is new or has changed.
    changed_sources: Vec<u32>,
}

impl<'a> Editor<'a> {
    pub(crate) fn new(
        container: &'a Container,
        stored: &'a [Widget],
        resolver: &'a SourceResolver,
        last_id: u32,
    ) -> Self {
        Editor { container, stored, resolver, last_id, changed_sources: Vec::new() }
    }

    /// Returns the widgets after the change, with the groups that their new patterns match.
    pub(crate) async fn apply_and_match(
        &mut self,
        c: &mut MySqlConnection,
        change: &WidgetChange,
    ) -> Result<Vec<Widget>, TxAbort> {
        let mut widgets = self.apply(change)?;
        let mut changed = Vec::new();
        for widget in &mut widgets {
            changed.extend(self.changed_sources.contains(&widget.id).then_some(&mut widget.source));
        }
        record_groups(c, &CommandScope::current().view, changed).await?;
        Ok(widgets)
    }

    fn apply(&mut self, change: &WidgetChange) -> Result<Vec<Widget>, StoreError> {
        let mut widgets = self.stored.to_vec();
        match change {
            WidgetChange::Replace(inputs) => {
                widgets = self.rebuild(inputs, |widget| widget.names.is_none())?;
            }
            WidgetChange::Arrange(inputs) => {
                let exists = |input: &&WidgetInput| self.stored.iter().any(|one| Some(one.id) == input.id);
                let inputs: Vec<WidgetInput> = inputs.iter().filter(exists).cloned().collect();
                widgets = self.rebuild(&inputs, |_| true)?;
            }
            WidgetChange::Put(input, position) => {
                let widget = self.build(input.id, input)?;
                let previous = widgets.iter().position(|one| one.id == widget.id);
                widgets.retain(|one| one.id != widget.id);
                let index = position.map(|position| position.saturating_sub(1) as usize).or(previous);
                widgets.insert(index.unwrap_or(usize::MAX).min(widgets.len()), widget);
            }
            WidgetChange::Remove(id) => {
                let widget = self.find(*id)?;
                if widget.names.is_none() && !self.resolver.is_orphaned(&widget.source) {
                    return Err(self.container.restricted(*id));
                }
                widgets.retain(|one| one.id != *id);
            }
        }
        if widgets.len() > MAX_WIDGETS {
            let Container { name, item, .. } = self.container;
            let why =
                format!("the {name} would have {} {item}s; the maximum is {MAX_WIDGETS}", widgets.len());
            return Err(self.container.invalid_list(&why));
        }
        Ok(widgets)
    }

    fn find(&self, id: u32) -> Result<&Widget, StoreError> {
        self.stored.iter().find(|one| one.id == id).ok_or_else(|| (self.container.not_found)(&id.to_string()))
    }

    /// Returns the listed widgets, and the omitted ones that are retained at their previous positions.
    fn rebuild(
        &mut self,
        inputs: &[WidgetInput],
        is_retained: fn(&Widget) -> bool,
    ) -> Result<Vec<Widget>, StoreError> {
        let (mut widgets, item): (Vec<Widget>, _) = (Vec::new(), self.container.item);
        for (number, input) in (1..).zip(inputs) {
            let is_used = |id: u32| widgets.iter().any(|one| one.id == id);
            if let Some(id) = input.id.filter(|id| is_used(*id)) {
                return Err(self.container.invalid_list(&format!("{item} {id} is listed twice")));
            }
            // Configuration files have no IDs, and applying one again must change nothing.
            let is_free = |id: u32| !is_used(id) && inputs.iter().all(|other| other.id != Some(id));
            let is_equal =
                |one: &&Widget| input.content.as_ref().is_some_and(|content| has_content(one, content));
            let id = input
                .id
                .or_else(|| self.stored.iter().filter(is_equal).map(|one| one.id).find(|id| is_free(*id)));
            widgets.push(self.build(id, input).map_err(|error| match error {
                StoreError::Invalid(why) => StoreError::invalid_in(&format!("{item}s, item {number}"), why),
                other => other,
            })?);
        }
        for (index, widget) in self.stored.iter().enumerate() {
            if is_retained(widget) && widgets.iter().all(|one| one.id != widget.id) {
                widgets.insert(index.min(widgets.len()), widget.clone());
            }
        }
        Ok(widgets)
    }

    fn build(&mut self, id: Option<u32>, input: &WidgetInput) -> Result<Widget, StoreError> {
        let mut widget = match (id, &input.content) {
            (Some(id), _) => self.find(id)?.clone(),
            (None, Some(content)) => {
                self.last_id += 1;
                let (width, height) = content.default_size;
                Widget { id: self.last_id, width, height, ..Widget::default() }
            }
            (None, None) => {
                return Err(invalid("type", &format!("a new {} needs a type", self.container.item)));
            }
        };
        if let Some(content) = &input.content {
            if id.is_some() && widget.names.is_none() {
                return Err(self.container.restricted(widget.id));
            }
            if !widget.source.is_supported() {
                let text = "was saved by a newer version of Elpis, so its settings cannot be changed";
                return Err(self.container.conflict(widget.id, text));
            }
            if input
                .base
                .as_ref()
                .is_some_and(|base| base.options != widget.options || base.source != widget.source)
            {
                let text = "was changed by another request; send this request again";
                return Err(self.container.conflict(widget.id, text));
            }
            if widget.names.as_ref() != Some(&content.names) {
                widget.source = self.resolver.resolve(&content.names, &widget.source)?;
                widget.names = Some(content.names.clone());
                self.changed_sources.push(widget.id);
            }
            widget.options = content.options.clone();
        }
        widget.width = check_size("width", input.width.unwrap_or(widget.width), &WIDTHS)?;
        widget.height = check_size("height", input.height.unwrap_or(widget.height), &HEIGHTS)?;
        Ok(widget)
    }
}
