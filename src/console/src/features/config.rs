//! Configuration export and import.

pub(crate) mod api;

use crate::feature::Feature;
use crate::http::operation::{DRY_RUN, op, operations, query, required_body};
use elpis_monitor::Permission::{Change, Read};
use elpis_monitor::setting::FieldType;

pub(super) static FEATURE: Feature = Feature { operations: OPERATIONS, ..Feature::EMPTY };

operations! {
    EXPORT = op!("config export", GET "/api/v1/config", Read, api::export,
        || vec![query("agent", FieldType::Text, "Agent name pattern, to export only some agents; * is a wildcard")],
        "Export groups, agents, checks and thresholds as one document");
    APPLY = op!("config apply", POST "/api/v1/config", Change, api::apply,
        || vec![required_body("groups", FieldType::Text, "List of groups"), required_body("agents", FieldType::Text, "List of agents with their checks and modules"),
            DRY_RUN],
        "Apply a configuration document; anything that it omits is left unchanged");
}
