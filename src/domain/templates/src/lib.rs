//! Monitoring templates and policies: parsing, variables and the changes that applying them requires. No I/O.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod conceal;
mod demand;
mod document;
mod expand;
mod filter;
mod matching;
mod merge;
mod plan;
mod policy;
mod shipped;
mod table;
mod template;
mod validate;
mod variables;

pub use conceal::conceal_variables;
pub use demand::{Walk, WalkRequest};
pub use document::MAX_TEMPLATE_BYTES;
pub use expand::ExpandedCheck;
pub use matching::{DeviceFacts, DeviceMatch};
pub use merge::{Merge, merge, setting_values};
pub use plan::{AgentState, ModuleUpdate, Plan, Verifier, plan};
pub use policy::{AssignedTemplate, Item, ItemKind, ItemState, Membership, Policy, Removal};
pub use shipped::shipped;
pub use table::{Table, TableRow, WalkedColumns};
pub use template::{CheckItem, ModuleItem, RuleItem, Template};
pub use variables::{Host, Variable, VariableKind};

/// Texts by name: the values of variables, settings or columns.
pub type Values = elpis_monitor::SettingValues;
