//! Rules that assign files to subdirectories by their names.

use crate::protocol::is_valid_name;
use std::path::{Path, PathBuf};

/// An invalid filter.
#[derive(Debug, thiserror::Error)]
pub enum FilterError {
    /// The regular expression is invalid.
    #[error("filter {0} is not a valid regular expression; use the format regex:folder")]
    InvalidPattern(String, #[source] Box<regex::Error>),
    /// The directory could point outside the storage directory.
    #[error("filter directory {0} must be a relative path inside the storage directory")]
    InvalidDirName(String),
}

/// Rules that assign files to directories. The first pattern that matches part of the file name applies.
#[derive(Clone, Debug, Default)]
pub struct Filters(Vec<(regex::Regex, String)>);

impl Filters {
    /// Parses `regex:folder;…`. Parts without a colon are ignored, as in Pandora FMS.
    pub fn parse(text: &str) -> Result<Filters, FilterError> {
        let rules = text.split(';').filter_map(|part| part.split_once(':')).map(|(pattern, folder)| {
            let folder = folder.strip_suffix('/').unwrap_or(folder);
            if !folder.split('/').all(is_valid_name) {
                return Err(FilterError::InvalidDirName(folder.to_owned()));
            }
            let regex = regex::Regex::new(pattern)
                .map_err(|e| FilterError::InvalidPattern(pattern.into(), Box::new(e)))?;
            Ok((regex, folder.to_owned()))
        });
        Ok(Filters(rules.collect::<Result<_, _>>()?))
    }

    /// Returns `root` and the directory of each rule, each once.
    pub(super) fn directories(&self, root: &Path) -> Vec<PathBuf> {
        let mut all: Vec<PathBuf> =
            self.0.iter().map(|rule| root.join(&rule.1)).chain([root.to_owned()]).collect();
        all.sort();
        all.dedup();
        all
    }

    /// Returns the directory for a file.
    pub(super) fn directory(&self, root: &Path, name: &str) -> PathBuf {
        self.0
            .iter()
            .find(|rule| rule.0.is_match(name))
            .map_or_else(|| root.to_owned(), |rule| root.join(&rule.1))
    }
}
