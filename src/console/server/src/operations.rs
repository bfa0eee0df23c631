//! The API operations of all features. The CLI generates its options from them.

pub use elpis_console_core::http::operation::{Cli, CliOutput, Field, Operation, ParamLocation};

use crate::features::FEATURES;
use std::sync::LazyLock;

/// All operations that have an API route.
pub static OPERATIONS: LazyLock<Vec<&'static Operation>> =
    LazyLock::new(|| FEATURES.iter().flat_map(|feature| feature.operations).copied().collect());

/// Returns the API operation with the given name.
pub fn by_name(name: &str) -> Option<&'static Operation> {
    OPERATIONS.iter().copied().find(|operation| operation.name == name)
}
