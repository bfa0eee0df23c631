//! Decides for which devices discovery suggests a template.

use crate::Template;
use elpis_regex::Regex;
use serde::Deserialize;
use std::collections::BTreeSet;

/// What discovery has found out about a device.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeviceFacts {
    /// The device type, such as `switch`.
    pub device_type: String,
    /// The open TCP ports.
    pub open_ports: Vec<u16>,
    /// Whether the device responds to SNMP.
    pub snmp: bool,
    /// The value of `sysObjectID`.
    pub sys_object_id: String,
    /// The value of `sysDescr`.
    pub sys_descr: String,
    /// Those of [`Template::probe_oids`] at or below which the device has an object.
    pub oids: BTreeSet<String>,
}

/// Conditions that a device must all meet. An empty one always holds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct DeviceMatch {
    /// The device has one of these types.
    pub device_types: Vec<String>,
    /// One of these TCP ports is open.
    pub ports: Vec<u16>,
    /// Whether the device responds to SNMP.
    pub snmp: Option<bool>,
    /// Its `sysObjectID` is at or below one of these OIDs.
    pub sys_object_ids: Vec<String>,
    /// Its `sysDescr` matches this regular expression.
    pub sys_descr: String,
    /// It has an object at or below each of these OIDs.
    pub oids: Vec<String>,
}

fn is_at_or_below(oid: &str, root: &str) -> bool {
    oid.trim_start_matches('.')
        .strip_prefix(root)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

fn is_empty_or_any<T>(list: &[T], predicate: impl Fn(&T) -> bool) -> bool {
    list.is_empty() || list.iter().any(predicate)
}

impl DeviceMatch {
    fn holds_for(&self, facts: &DeviceFacts) -> bool {
        let matches_description = || {
            Regex::new(&self.sys_descr, false).and_then(|regex| regex.is_match(&facts.sys_descr)) == Ok(true)
        };
        is_empty_or_any(&self.device_types, |name| name.eq_ignore_ascii_case(&facts.device_type))
            && is_empty_or_any(&self.ports, |port| facts.open_ports.contains(port))
            && self.snmp.is_none_or(|snmp| snmp == facts.snmp)
            && is_empty_or_any(&self.sys_object_ids, |root| is_at_or_below(&facts.sys_object_id, root))
            && self.oids.iter().all(|oid| facts.oids.contains(oid))
            && (self.sys_descr.is_empty() || matches_description())
    }
}

impl Template {
    /// Returns whether discovery suggests the template for a device.
    pub fn is_suggested_for(&self, facts: &DeviceFacts) -> bool {
        self.matches.iter().any(|conditions| conditions.holds_for(facts))
    }

    /// Returns the OIDs whose existence [`Template::is_suggested_for`] depends on.
    pub fn probe_oids(&self) -> Vec<&str> {
        self.matches.iter().flat_map(|conditions| &conditions.oids).map(String::as_str).collect()
    }
}
