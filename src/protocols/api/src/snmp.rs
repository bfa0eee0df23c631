//! Browsing an SNMP device for values to monitor.

use crate::SecretString;
use crate::time::TimeInput;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The address and credentials of a device. The community, the user and the passwords may refer to named credentials.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SnmpDevice {
    /// HOST or HOST:PORT.
    pub target: String,
    /// The site whose poller reads the device; empty = the agent's, if one is given.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub site: String,
    /// 1, 2c or 3. Defaults to 3 if there is a user, and otherwise to 2c.
    pub snmp_version: String,
    /// Community, for versions 1 and 2c. Defaults to public.
    pub community: SecretString,
    /// SNMPv3 user.
    pub snmp_user: String,
    /// md5, sha, sha224, sha256, sha384 or sha512. Defaults to none.
    pub auth_protocol: String,
    /// SNMPv3 authentication password.
    pub auth_password: SecretString,
    /// des, 3des, aes128, aes192, aes256, aes192c or aes256c. Defaults to none.
    pub priv_protocol: String,
    /// SNMPv3 encryption password.
    pub priv_password: SecretString,
    /// SNMPv3 context name.
    pub context: String,
    /// Timeout for each attempt, as a duration such as 3s. Defaults to that of SNMP checks.
    pub timeout: String,
}

/// The checks that a device offers.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BrowsedDevice {
    /// The device's own name (sysName).
    pub name: String,
    /// The device's description (sysDescr).
    pub description: String,
    /// The checks that can be added.
    pub checks: Vec<OfferedCheck>,
    /// Why checks may be missing from the list.
    pub warnings: Vec<String>,
}

/// A check that can be added for a device.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct OfferedCheck {
    /// Check name, which is unique for the device.
    pub name: String,
    /// system, storage, sensor or interface.
    pub category: String,
    /// Module type, such as `remote_snmp_inc`.
    #[serde(rename = "type")]
    pub module_type: String,
    /// Numeric OID; that of a column if the check follows a row.
    pub oid: String,
    /// Name of the table row that the check follows; empty if the OID has a fixed index.
    pub row: String,
    /// Unit of the check's values.
    pub unit: String,
    /// Current value as text; empty for a rate.
    pub value: String,
    /// Further information, such as an interface's alias or a disk's size.
    pub description: String,
    /// Whether most users want this check.
    pub recommended: bool,
}

/// A request to browse a device and add some of the checks that it offers.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AddOfferedChecksRequest {
    /// The device.
    pub device: SnmpDevice,
    /// Names of offered checks, in which * stands for any text. Each must match at least one.
    #[serde(default)]
    pub names: Vec<String>,
    /// Also add the recommended checks.
    #[serde(default)]
    pub recommended: bool,
    /// Agent to add the checks to, created if necessary. Defaults to an agent named after the target.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub agent: Option<String>,
    /// Interval between runs, in seconds or as a duration such as 5m. Defaults to the agent's interval.
    #[serde(default, skip_serializing_if = "TimeInput::is_empty")]
    #[schemars(extend("x-duration" = true))]
    pub interval_s: TimeInput,
}

/// The result of adding offered checks.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AddedOfferedChecks {
    /// Name of the checks' agent.
    pub agent: String,
    /// Names of the checks that were created.
    pub created: Vec<String>,
    /// Number of selected checks that already existed and were not changed.
    pub unchanged: usize,
    /// If the agent was created, a notice that says so; otherwise empty.
    pub notice: String,
    /// Why checks may be missing from those that the device offered.
    pub warnings: Vec<String>,
}
