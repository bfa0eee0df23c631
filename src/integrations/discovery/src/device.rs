//! The results of a scan. They are stored as JSON, so fields may be added but not renamed.

use serde::{Deserialize, Serialize};
use std::net::{IpAddr, Ipv4Addr};

/// The outcome of a completed scan.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ScanResult {
    /// The devices, by address.
    pub devices: Vec<Device>,
    /// Why the results may be incomplete.
    pub warnings: Vec<String>,
    /// The addresses that did not respond, but whose probes were inconclusive because of an error.
    pub unverified: Vec<IpAddr>,
    /// Whether SNMP was tried, and no host accepted a credential.
    pub lacks_snmp: bool,
}

/// A device that responded at one or more addresses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Device {
    /// The address to monitor, which is within the scanned ranges.
    pub address: IpAddr,
    /// All addresses that identify the device, starting with `address`. Some may be outside the scanned ranges.
    pub addresses: Vec<IpAddr>,
    /// A name for its agent, unique within the scan.
    pub name: String,
    /// The name from reverse DNS.
    pub dns_name: Option<String>,
    /// What it appears to be.
    pub device_type: DeviceType,
    /// Whether `address` responds to ping.
    pub responds_to_ping: bool,
    /// The open TCP ports of `address`.
    pub ports: Vec<u16>,
    /// Present if a credential worked.
    pub snmp: Option<SnmpInfo>,
    /// The LLDP chassis ID, or else the bridge address.
    pub chassis_id: Option<String>,
    /// The templates that suit it.
    pub templates: Vec<SuggestedTemplate>,
    /// The open ports that no suggested template monitors. Each gets a TCP check.
    pub port_checks: Vec<u16>,
    /// The device or agent through which it is reached.
    pub parent: Option<Parent>,
    /// What could not be read or proposed.
    pub notes: Vec<String>,
    /// Whether replies were lost despite retries, so that anything may be missing.
    pub is_incomplete: bool,
}

impl Default for Device {
    fn default() -> Device {
        Device {
            address: Ipv4Addr::UNSPECIFIED.into(),
            addresses: Vec::new(),
            name: String::new(),
            dns_name: None,
            device_type: DeviceType::default(),
            responds_to_ping: false,
            ports: Vec::new(),
            snmp: None,
            chassis_id: None,
            templates: Vec::new(),
            port_checks: Vec::new(),
            parent: None,
            notes: Vec::new(),
            is_incomplete: false,
        }
    }
}

/// How a device is reached by SNMP, and how it describes itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SnmpInfo {
    /// The name of the credential that worked.
    pub credential: String,
    /// Its position in [`ScanOptions::snmp`](crate::ScanOptions::snmp).
    pub credential_index: usize,
    /// 1, 2c or 3.
    pub version: String,
    /// `sysName`.
    pub sys_name: String,
    /// `sysDescr`.
    pub sys_descr: String,
    /// `sysObjectID`.
    pub sys_object_id: String,
    /// `sysLocation`.
    pub sys_location: String,
}

/// The kind of a device.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DeviceType {
    /// A router.
    Router,
    /// A switch, with or without routing.
    Switch,
    /// A firewall.
    Firewall,
    /// A wireless access point.
    AccessPoint,
    /// An uninterruptible power supply.
    Ups,
    /// A printer.
    Printer,
    /// A Linux host.
    Linux,
    /// A Windows host.
    Windows,
    /// Anything else, including the types that later versions add.
    #[default]
    #[serde(other)]
    Host,
}

impl DeviceType {
    /// All types.
    pub const ALL: [DeviceType; 9] = {
        use DeviceType::{AccessPoint, Firewall, Host, Linux, Printer, Router, Switch, Ups, Windows};
        [Router, Switch, Firewall, AccessPoint, Ups, Printer, Linux, Windows, Host]
    };

    /// Returns the type for which [`DeviceType::as_str`] returns this name.
    pub fn from_name(name: &str) -> Option<DeviceType> {
        DeviceType::ALL.into_iter().find(|one| one.as_str() == name)
    }

    /// Returns the name used in JSON and in the `match` blocks of templates.
    pub fn as_str(self) -> &'static str {
        self.names().0
    }

    /// Returns the name for display.
    pub fn label(self) -> &'static str {
        self.names().1
    }

    /// Returns the ID in `tconfig_os` that fits the type.
    pub fn operating_system(self) -> u16 {
        match self {
            DeviceType::Linux => 1,
            DeviceType::Windows => 9,
            DeviceType::Host => 10,
            DeviceType::Router | DeviceType::Switch | DeviceType::Firewall | DeviceType::AccessPoint => 11,
            DeviceType::Ups | DeviceType::Printer => 14,
        }
    }

    fn names(self) -> (&'static str, &'static str) {
        match self {
            DeviceType::Router => ("router", "Router"),
            DeviceType::Switch => ("switch", "Switch"),
            DeviceType::Firewall => ("firewall", "Firewall"),
            DeviceType::AccessPoint => ("access_point", "Access point"),
            DeviceType::Ups => ("ups", "UPS"),
            DeviceType::Printer => ("printer", "Printer"),
            DeviceType::Linux => ("linux", "Linux"),
            DeviceType::Windows => ("windows", "Windows"),
            DeviceType::Host => ("host", "Host"),
        }
    }
}

/// A template that suits a device, with the trial results of its checks outside tables.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SuggestedTemplate {
    /// The template's name.
    pub name: String,
    /// The checks that returned a value, except failed boolean checks.
    pub checks: Vec<ProposedCheck>,
    /// The checks that must not be created.
    pub excluded: Vec<ExcludedCheck>,
    /// The names of its tables, whose checks are known only after acceptance.
    pub tables: Vec<String>,
}

/// A check that passed its trial.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ProposedCheck {
    /// The module's name.
    pub name: String,
    /// The value that it returned.
    pub value: String,
}

/// A check that failed its trial, or could not have one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ExcludedCheck {
    /// The check's name as written in the template.
    pub name: String,
    /// Why it is excluded.
    pub reason: String,
}

/// A device's parent, and the evidence for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Parent {
    /// The parent.
    pub target: ParentTarget,
    /// The evidence.
    pub source: ParentSource,
}

/// Identifies a parent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ParentTarget {
    /// The device of the same scan with this [`Device::address`].
    Device(IpAddr),
    /// The agent with this [`KnownAgent::id`].
    Agent(u64),
}

/// The evidence for a parent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ParentSource {
    /// One of the two lists the other as an LLDP neighbour.
    Lldp,
    /// The parent is the device's default gateway.
    Route,
    /// The parent is the last known hop before the device.
    Traceroute,
}

impl ParentSource {
    /// Returns the name for display.
    pub fn label(self) -> &'static str {
        match self {
            ParentSource::Lldp => "LLDP",
            ParentSource::Route => "default route",
            ParentSource::Traceroute => "traceroute",
        }
    }
}

/// An existing agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownAgent {
    /// Its ID.
    pub id: u64,
    /// Its name.
    pub name: String,
    /// Its IP addresses.
    pub addresses: Vec<IpAddr>,
}
