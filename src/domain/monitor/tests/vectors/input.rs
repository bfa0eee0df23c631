//! Reads a vector's inputs, and tracks those that the runner never read.

use serde_json::Value as Json;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

/// A JSON value within a vector's inputs.
#[derive(Clone)]
pub(super) struct Input<'a> {
    value: &'a Json,
    path: String,
    read: Rc<RefCell<BTreeSet<String>>>,
}

impl<'a> Input<'a> {
    pub(super) fn new(value: &'a Json) -> Input<'a> {
        Input { value, path: String::new(), read: Rc::default() }
    }

    fn child(&self, value: &'a Json, key: &str) -> Input<'a> {
        Input { value, path: format!("{}/{key}", self.path), read: self.read.clone() }
    }

    /// Returns a nested object. Each of its keys must be read individually.
    pub(super) fn object(&self, key: &str) -> Input<'a> {
        self.child(&self.value[key], key)
    }

    /// Returns the objects of a list.
    pub(super) fn list(&self, key: &str) -> Vec<Input<'a>> {
        let list = self.object(key);
        let items = list.value.as_array().into_iter().flatten().enumerate();
        items.map(|(index, item)| list.child(item, &index.to_string())).collect()
    }

    pub(super) fn has(&self, key: &str) -> bool {
        !self.value[key].is_null()
    }

    /// Returns a value and marks all its contents as read.
    pub(super) fn json(&self, key: &str) -> &'a Json {
        self.read.borrow_mut().insert(format!("{}/{key}", self.path));
        &self.value[key]
    }

    /// Converts a value and marks it as read. A value of the wrong type does not count as read.
    fn read_as<T>(&self, key: &str, convert: impl Fn(&'a Json) -> Option<T>) -> Option<T> {
        convert(&self.value[key]).inspect(|_| _ = self.json(key))
    }

    pub(super) fn optional_text(&self, key: &str) -> Option<String> {
        self.read_as(key, |value| match value {
            Json::Number(number) => Some(number.to_string()),
            other => other.as_str().map(str::to_owned),
        })
    }

    pub(super) fn text(&self, key: &str) -> String {
        self.optional_text(key).unwrap_or_default()
    }

    pub(super) fn int<T: TryFrom<i64>>(&self, key: &str, default: T) -> T {
        let number = |value: &Json| {
            value.as_i64().or_else(|| value.as_bool().map(i64::from)).or_else(|| value.as_str()?.parse().ok())
        };
        self.read_as(key, |value| T::try_from(number(value)?).ok()).unwrap_or(default)
    }

    pub(super) fn number(&self, key: &str) -> f64 {
        self.read_as(key, |value| value.as_f64().or_else(|| value.as_str()?.parse().ok())).unwrap_or(0.0)
    }

    pub(super) fn flag_or(&self, key: &str, default: bool) -> bool {
        self.int(key, i64::from(default)) != 0
    }

    pub(super) fn flag(&self, key: &str) -> bool {
        self.flag_or(key, false)
    }

    /// Returns the paths of the values that were never read.
    pub(super) fn unread(&self) -> Vec<String> {
        if self.read.borrow().contains(&self.path) {
            return Vec::new();
        }
        match self.value {
            Json::Null => Vec::new(),
            Json::Object(fields) => {
                fields.iter().flat_map(|(key, value)| self.child(value, key).unread()).collect()
            }
            Json::Array(items) => {
                let items = items.iter().enumerate();
                items.flat_map(|(index, item)| self.child(item, &index.to_string()).unread()).collect()
            }
            _ => vec![self.path.clone()],
        }
    }
}
