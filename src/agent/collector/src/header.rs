//! Writes the start of a report: the root element's attributes and the custom fields.

use crate::report::Fragment;
use crate::{Context, xml};
use elpis_agent_config::Identity;
use std::time::Duration;

const MAX_VALUE_CHARS: usize = 4_096;
const MAX_CUSTOM_FIELD_BYTES: usize = 256 << 10;

/// What the header says about the host and this report.
pub(crate) struct Facts<'a> {
    pub(crate) os_name: &'a str,
    pub(crate) os_version: &'a str,
    pub(crate) address: Option<&'a str>,
    pub(crate) interval: Duration,
    pub(crate) timestamp: &'a str,
}

/// Returns the header, with the root element still open, and a reason for each value that was too long.
pub(crate) fn write(identity: &Identity, context: &Context, facts: &Facts<'_>) -> (Fragment, Vec<String>) {
    let interval = facts.interval.as_secs().to_string();
    let agent_mode = identity.agent_mode.map(|mode| mode.to_string());
    let attributes = [
        ("description", identity.description.as_deref().or(Some(""))),
        ("group", identity.group.as_deref().or(Some(""))),
        ("group_password", identity.group_password.as_deref()),
        ("group_id", identity.group_id.as_deref()),
        ("os_name", Some(facts.os_name)),
        ("os_version", Some(facts.os_version)),
        ("interval", Some(&interval)),
        ("version", Some(&context.version)),
        ("timestamp", Some(facts.timestamp)),
        ("agent_name", Some(&context.name)),
        ("agent_alias", context.alias.as_deref()),
        // The timestamp has its own offset.
        ("timezone_offset", Some("0")),
        ("custom_id", identity.custom_id.as_deref()),
        ("url_address", identity.url_address.as_deref()),
        ("address", facts.address),
        ("parent_agent_name", identity.parent_agent_name.as_deref()),
        ("secondary_groups", identity.secondary_groups.as_deref()),
        ("agent_mode", agent_mode.as_deref()),
        ("longitude", identity.longitude.as_deref()),
        ("latitude", identity.latitude.as_deref()),
        ("altitude", identity.altitude.as_deref()),
        ("position_description", identity.position_description.as_deref()),
    ];
    let mut problems = Vec::new();
    let mut text = String::from("<?xml version='1.0' encoding='UTF-8'?>\n<agent_data");
    for (name, value) in attributes {
        let Some(value) = value else { continue };
        let short = xml::shorten(value, MAX_VALUE_CHARS);
        if short != value {
            problems.push(format!("{name} was cut to {MAX_VALUE_CHARS} characters; shorten it"));
        }
        xml::push_attribute(&mut text, name, &short);
    }
    text.push_str(">\n");
    let field =
        |(name, value): &(String, String)| Fragment::new("field", &[("name", name), ("value", value)]).xml;
    let fields: String = identity.custom_fields.iter().map(field).collect();
    if fields.len() > MAX_CUSTOM_FIELD_BYTES {
        problems.push(format!(
            "the custom fields exceed {MAX_CUSTOM_FIELD_BYTES} bytes and were left out; remove some"
        ));
    } else if !fields.is_empty() {
        text.extend(["<custom_fields>", &fields, "</custom_fields>\n"]);
    }
    let elements = 2 + 3 * identity.custom_fields.len();
    (Fragment { xml: text, elements, ..Fragment::default() }, problems)
}
