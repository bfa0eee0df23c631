//! Reads the selected rows of a list. One row more than the limit is read, which reveals whether the list continues.
//!
//! With `--csv`, the rows are printed here, and the command's own output is dropped.

use super::api::with_query;
use super::selection::Selection;
use crate::cli::PageOptions;
use crate::locate::ClusterClient;
use crate::output;
use anyhow::{Context, Result, ensure};
use elpis_api::common::PageQuery;
use elpis_api::schema::{REFERENCE_PREFIX, ResponseSchemas};
use elpis_console::operations::{OPERATIONS, Operation};
use elpis_node_api::Method;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::HashSet;

/// Default number of rows of a log.
const DEFAULT_LOG_ROWS: u32 = 50;
/// The most rows that are requested at a time to filter or sort a list.
const MAX_SCAN_ROWS: u32 = 5_000;

/// How the API pages a list. A number is the most rows that it returns at a time.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) enum Paging {
    /// It returns all rows, unless there is a limit.
    #[default]
    List,
    /// All rows are shown, which may take several requests.
    Pages(u32),
    /// Only the newest rows are shown by default.
    Log(u32),
    /// A log without an offset.
    Newest(u32),
    /// It has neither a limit nor an offset.
    Whole,
}

/// A function of a row's JSON.
pub(crate) type RowFn<T> = Box<dyn Fn(&Value) -> Result<T> + Send + Sync>;

/// A list, and what to show of it.
#[derive(Default)]
pub(crate) struct Listing<'a> {
    pub(crate) page: PageOptions,
    pub(crate) paging: Paging,
    pub(crate) columns: &'a [&'a str],
    /// Returns the cells that a table shows in addition to, or in place of, the row's fields.
    pub(crate) computed: Option<&'a RowFn<Value>>,
    /// Conditions that the API cannot apply.
    pub(crate) conditions: &'a [RowFn<bool>],
}

/// Requests a page. Consoles of earlier releases reject parameters that they do not know, so unset ones are omitted.
async fn get(cluster: &ClusterClient, path: &str, limit: Option<u32>, offset: Option<u32>) -> Result<Value> {
    cluster.call_api(Method::GET, &page_path(path, limit, offset), None).await
}

fn page_path(path: &str, limit: Option<u32>, offset: Option<u32>) -> String {
    let parameters = with_query("", &PageQuery { limit, offset });
    format!("{path}{}", if path.contains('?') { parameters.replace('?', "&") } else { parameters })
}

/// Returns the fields that the API declares for the rows at a path. A row may omit some, and a list may be empty.
fn declared_fields(path: &str) -> Option<Vec<String>> {
    let segments: Vec<&str> = path.split('?').next()?.split('/').collect();
    let is_route = |operation: &&&Operation| {
        let parts = operation.path.split('/');
        operation.method == "GET"
            && parts.clone().count() == segments.len()
            && parts.zip(&segments).all(|(part, segment)| part.starts_with('{') || part == *segment)
    };
    let operation = OPERATIONS.iter().filter(is_route).min_by_key(|one| one.path.matches('{').count())?;
    let mut schemas = ResponseSchemas::default();
    let list = operation.types.response?(&mut schemas);
    let name = list.pointer("/items/$ref")?.as_str()?.strip_prefix(REFERENCE_PREFIX)?;
    let row = schemas.into_components().remove(name)?;
    let settings = (operation.types.response_settings)().into_iter().map(|field| field.name.to_owned());
    Some(row.get("properties")?.as_object()?.keys().cloned().chain(settings).collect())
}

impl Listing<'_> {
    /// Reads the selected rows.
    pub(crate) async fn read(&self, cluster: &ClusterClient, path: &str) -> Result<Value> {
        let page = self.page;
        let response = match self.paging {
            _ if self.is_selective() => self.scan(cluster, path).await?,
            Paging::List => page.read_page(cluster, path).await?,
            Paging::Log(max_rows) => page.read_log_page(cluster, path, max_rows).await?,
            // An export, or a limit that the API would lower, must say that rows are missing.
            Paging::Newest(max_rows)
                if page.offset.is_none() && !page.csv && page.log_limit() <= max_rows =>
            {
                get(cluster, path, Some(page.log_limit()), None).await?
            }
            _ => self.scan(cluster, path).await?,
        };
        if page.csv {
            let rows = response.as_array().context("the response is no list, so it has no CSV form")?;
            output::finish_with_csv(&self.json_fields(path, rows), rows);
        }
        Ok(response)
    }

    /// Returns a row with its computed cells.
    pub(crate) fn shown(&self, row: &Value) -> Result<Value> {
        let (mut shown, cells) = (row.clone(), self.computed.map(|computed| computed(row)).transpose()?);
        if let (Some(fields), Some(Value::Object(cells))) = (shown.as_object_mut(), cells) {
            fields.extend(cells);
        }
        Ok(shown)
    }

    fn is_selective(&self) -> bool {
        self.page.is_selective() || !self.conditions.is_empty()
    }

    /// Returns the fields of the rows, with those of the table first, or else those that identify a row.
    fn json_fields(&self, path: &str, rows: &[Value]) -> Vec<String> {
        let mut fields: Vec<String> = declared_fields(path).into_iter().flatten().collect();
        for field in rows.iter().filter_map(Value::as_object).flat_map(|row| row.keys()) {
            if !fields.contains(field) {
                fields.push(field.clone());
            }
        }
        fields.sort_by_key(|field| {
            self.columns
                .iter()
                .chain(&["id", "name"])
                .position(|column| column == field)
                .unwrap_or(usize::MAX)
        });
        fields
    }

    fn selection(&self, path: &str, rows: &[Value]) -> Result<Selection> {
        let mut fields: Vec<String> = self.columns.iter().map(|column| (*column).to_owned()).collect();
        fields.extend(self.json_fields(path, rows).into_iter().filter(|one| !self.columns.contains(&&**one)));
        // The columns of a terminal and of a pipe may differ, but both accept the same options.
        if let (Some(computed), Some(row)) = (self.computed, rows.first()) {
            for field in computed(row)?.as_object().into_iter().flat_map(|cells| cells.keys()) {
                if !fields.contains(field) {
                    fields.push(field.clone());
                }
            }
        }
        Selection::new(self.page, fields, jiff::Timestamp::now().as_second())
    }

    /// Reads page after page, until no further row can be among the selected ones.
    async fn scan(&self, cluster: &ClusterClient, path: &str) -> Result<Value> {
        let log = PageOptions { limit: Some(self.page.log_limit()), ..self.page };
        let (page, size) = match self.paging {
            Paging::List | Paging::Whole => (self.page, MAX_SCAN_ROWS),
            Paging::Pages(max_rows) => (self.page, max_rows.min(MAX_SCAN_ROWS)),
            Paging::Log(max_rows) => (log, max_rows.min(MAX_SCAN_ROWS)),
            Paging::Newest(max_rows) => (log, max_rows),
        };
        let limit = (self.paging != Paging::Whole).then_some(size);
        let read = async |offset: Option<u32>| -> Result<Vec<Value>> {
            serde_json::from_value(get(cluster, path, limit, offset).await?).context(
                "the response is no list; make sure that the command and the cluster have the same version",
            )
        };
        let (mut rows, mut previous) = (read(None).await?, Vec::new());
        let (selection, mut found, mut offset) = (self.selection(path, &rows)?, Vec::new(), 0);
        loop {
            // New rows push others onto the next page.
            let seen: HashSet<&Value> = previous.iter().filter_map(row_id).collect();
            for row in rows.iter().filter(|row| !row_id(row).is_some_and(|id| seen.contains(id))) {
                if self
                    .conditions
                    .iter()
                    .try_fold(true, |all, condition| condition(row).map(|one| all && one))?
                {
                    found.extend(selection.keys(row, &self.shown(row)?)?.map(|keys| (keys, row.clone())));
                }
            }
            selection.sort(&mut found);
            found.truncate(page.rows_to_read());
            let is_full = rows.len() >= size as usize;
            let has_more = match self.paging {
                _ if found.len() == page.rows_to_read() && page.sort.is_empty() => false,
                // The API may return fewer rows than requested.
                Paging::List => !rows.is_empty(),
                Paging::Pages(_) | Paging::Log(_) => is_full,
                Paging::Newest(_) if is_full => {
                    output::print_error(&format!(
                        "elpis: only the newest {size} rows were considered; use --to to see older ones"
                    ));
                    false
                }
                Paging::Newest(_) | Paging::Whole => false,
            };
            if !has_more {
                break;
            }
            offset += u32::try_from(rows.len())?;
            previous = std::mem::replace(&mut rows, read(Some(offset)).await?);
            // A page also repeats if as many rows were added before it. Then it is not the first one.
            ensure!(
                rows != previous || rows != read(None).await?,
                "the cluster does not page this list; update it, or omit the list options"
            );
        }
        page.cut(&mut found);
        Ok(found.into_iter().map(|(_, row)| row).collect())
    }
}

fn row_id(row: &Value) -> Option<&Value> {
    row.get("id").filter(|id| !id.is_null() && **id != 0)
}

impl PageOptions {
    /// Returns whether any row of the list may be among the first ones shown.
    pub(crate) fn is_selective(self) -> bool {
        self.is_filtered() || !self.sort.is_empty()
    }

    fn is_filtered(self) -> bool {
        !self.filters.is_empty() || !self.search.is_empty()
    }

    /// Returns the number of rows to show of a log.
    pub(crate) fn log_limit(self) -> u32 {
        self.limit.unwrap_or(DEFAULT_LOG_ROWS)
    }

    /// Returns the number of selected rows up to the first one that is not shown.
    pub(crate) fn rows_to_read(self) -> usize {
        self.limit.map_or(usize::MAX, |limit| self.offset.unwrap_or(0) as usize + limit as usize + 1)
    }

    /// Returns the message for a page without rows. Only the first page proves that the whole list is empty.
    pub(crate) fn empty_message(self, empty_list: &str) -> &str {
        match self.offset {
            Some(1..) => "no more rows at this offset",
            _ if self.is_filtered() => "nothing matches",
            _ => empty_list,
        }
    }

    /// Reads the selected rows of an API list.
    pub(crate) async fn fetch(self, cluster: &ClusterClient, path: &str) -> Result<Value> {
        Box::pin(Listing { page: self, ..Listing::default() }.read(cluster, path)).await
    }

    /// Reduces a complete list to the selected rows.
    pub(crate) fn select<T: Default + Serialize>(self, rows: &mut Vec<T>) -> Result<()> {
        let fields = Listing::default().json_fields("", &[json!(T::default())]);
        self.select_by(rows, &Vec::from_iter(fields.iter().map(String::as_str)), &[], |row| json!(row))
    }

    /// Like [`select`](Self::select), with a function that returns a row's `fields` as `--json` prints them.
    /// `headings` has the columns that are named differently, each with its field.
    pub(crate) fn select_by<T>(
        self,
        rows: &mut Vec<T>,
        fields: &[&str],
        headings: &[(&str, &str)],
        to_json: impl Fn(&T) -> Value,
    ) -> Result<()> {
        let fields: Vec<String> = fields.iter().map(|field| (*field).to_owned()).collect();
        let names = fields.iter().cloned().chain(headings.iter().map(|(heading, _)| (*heading).to_owned()));
        let selection = Selection::new(self, names.collect(), jiff::Timestamp::now().as_second())?;
        let mut found = Vec::new();
        for row in rows.drain(..) {
            let mut value = to_json(&row);
            for (heading, field) in headings {
                value[*heading] = value[*field].clone();
            }
            found.extend(selection.keys(&value, &value)?.map(|keys| (keys, row)));
        }
        selection.sort(&mut found);
        rows.extend(found.into_iter().map(|(_, row)| row));
        self.cut(rows);
        if self.csv {
            output::finish_with_csv(&fields, &Vec::from_iter(rows.iter().map(to_json)));
        }
        Ok(())
    }

    async fn read_page(self, cluster: &ClusterClient, path: &str) -> Result<Value> {
        let mut response = get(cluster, path, self.limit.map(|limit| limit + 1), self.offset).await?;
        if let Some(rows) = response.as_array_mut() {
            self.truncate(rows);
        }
        Ok(response)
    }

    async fn read_log_page(self, cluster: &ClusterClient, path: &str, max_rows: u32) -> Result<Value> {
        let limit = self.log_limit();
        ensure!(
            limit <= max_rows,
            "--limit must be at most {max_rows} for this list; use --offset to see further rows"
        );
        // A script that does not page gets no note about further rows, because it may treat any message as an error.
        if self.limit.is_none() && self.offset.is_none() && !self.csv && !output::is_terminal() {
            return get(cluster, path, Some(limit), None).await;
        }
        if limit < max_rows {
            return PageOptions { limit: Some(limit), ..self }.read_page(cluster, path).await;
        }
        // There is no room for an extra row.
        let response = get(cluster, path, Some(limit), self.offset).await?;
        if response.as_array().is_some_and(|rows| rows.len() >= limit as usize) {
            self.print_continuation("more rows may exist", limit);
        }
        Ok(response)
    }

    /// Applies the offset and the limit.
    fn cut<T>(self, rows: &mut Vec<T>) {
        rows.drain(..rows.len().min(self.offset.unwrap_or(0) as usize));
        self.truncate(rows);
    }

    /// Reduces rows that start at the offset to the limit, and says so if there were more.
    fn truncate<T>(self, rows: &mut Vec<T>) {
        if let Some(limit) = self.limit.filter(|limit| rows.len() > *limit as usize) {
            rows.truncate(limit as usize);
            self.print_continuation("more rows exist", limit);
        }
    }

    fn print_continuation(self, finding: &str, shown: u32) {
        let next = self.offset.unwrap_or(0).saturating_add(shown);
        output::print_error(&format!("elpis: {finding}; use --offset {next} to see the next ones"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sends_only_the_parameters_that_are_set() {
        assert_eq!(page_path("/agents", None, None), "/agents");
        assert_eq!(page_path("/agents", None, Some(5)), "/agents?offset=5");
        assert_eq!(page_path("/modules?agent=a", Some(3), Some(5)), "/modules?agent=a&limit=3&offset=5");
    }

    #[test]
    fn an_offset_past_the_end_does_not_claim_an_empty_list() {
        let message = |offset| PageOptions { offset, ..PageOptions::default() }.empty_message("no problems");
        assert_eq!([None, Some(0)].map(message), ["no problems"; 2]);
        assert_eq!(message(Some(50)), "no more rows at this offset");
    }

    #[test]
    fn selects_rows_of_a_complete_list() {
        for (limit, offset, expected) in
            [(Some(2), Some(1), &[2, 3][..]), (None, Some(9), &[]), (Some(9), None, &[1, 2, 3, 4])]
        {
            let mut rows = vec![1, 2, 3, 4];
            PageOptions { limit, offset, ..PageOptions::default() }.select(&mut rows).unwrap();
            assert_eq!(rows, expected);
        }
    }

    #[test]
    fn a_complete_list_knows_its_fields_and_headings_without_rows() {
        let select = |field: &str, mut rows: Vec<u32>| {
            let sort = vec![crate::cli::lists::SortField::parse(field).unwrap()].leak();
            let page = PageOptions { sort, ..PageOptions::default() };
            page.select_by(&mut rows, &["bytes"], &[("size", "bytes")], |row| json!({ "bytes": row }))
                .map(|()| rows)
        };
        assert_eq!(select("-size", vec![9, 10]).unwrap(), [10, 9]);
        assert!(select("bytes", Vec::new()).is_ok() && select("weight", Vec::new()).is_err());
    }

    #[test]
    fn an_empty_list_has_the_fields_that_the_api_declares() {
        let listing = Listing { columns: &["name", "tell"], ..Listing::default() };
        let fields = listing.json_fields("/api/v1/alerts/rules?limit=1", &[]);
        assert!(fields[..2] == ["name", "tell"] && fields.contains(&"error".to_owned()), "{fields:?}");
    }
}
