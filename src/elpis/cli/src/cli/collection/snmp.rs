//! `elpis snmp`.

use clap::{Args, Subcommand};
use std::path::PathBuf;

#[derive(Debug, Subcommand)]
pub(crate) enum SnmpCommand {
    /// List the interfaces, storage and sensors of a device, and optionally add them as checks
    ///
    /// Example: `elpis snmp browse 10.20.0.1 --credential switches --add-recommended`
    Browse(Box<SnmpBrowse>),
}

#[derive(Args, Debug)]
pub(crate) struct SnmpBrowse {
    /// Host name or IP address, with :PORT unless it is 161
    pub(crate) host: String,
    /// Read the device from a poller of this site
    #[arg(long)]
    pub(crate) site: Option<String>,
    /// SNMP version. By default 3 if there is a user or an authentication protocol, and otherwise 2c
    #[arg(long, value_name = "VERSION", value_parser = ["1", "2c", "3"])]
    pub(crate) snmp_version: Option<String>,
    /// Stored credential with the community, or with the SNMPv3 user and password
    #[arg(long, value_name = "NAME", conflicts_with_all = ["community_file", "auth_password_file"])]
    pub(crate) credential: Option<String>,
    /// Read the community from FILE ("-" for standard input). By default it is public
    #[arg(long, value_name = "FILE")]
    pub(crate) community_file: Option<PathBuf>,
    /// SNMPv3 user
    #[arg(long, value_name = "NAME")]
    pub(crate) snmp_user: Option<String>,
    /// SNMPv3 authentication: md5, sha, sha224, sha256, sha384 or sha512
    #[arg(long, value_name = "WORD")]
    pub(crate) auth_protocol: Option<String>,
    /// Read the authentication password from FILE ("-" for standard input)
    #[arg(long, value_name = "FILE")]
    pub(crate) auth_password_file: Option<PathBuf>,
    /// SNMPv3 encryption: des, 3des, aes128, aes192, aes256, or Cisco's aes192c or aes256c
    #[arg(long, value_name = "WORD")]
    pub(crate) priv_protocol: Option<String>,
    /// Read the privacy password from FILE. By default it is the authentication password
    #[arg(long, value_name = "FILE")]
    pub(crate) priv_password_file: Option<PathBuf>,
    /// Stored credential with the privacy password
    #[arg(long, value_name = "NAME", conflicts_with = "priv_password_file")]
    pub(crate) priv_credential: Option<String>,
    /// SNMPv3 context name
    #[arg(long, value_name = "NAME")]
    pub(crate) context: Option<String>,
    /// Timeout for each response: 3, 10s
    #[arg(long, value_name = "DURATION")]
    pub(crate) timeout: Option<String>,
    /// Add the checks with this name, in which * stands for any text; may be repeated
    #[arg(long, value_name = "NAME")]
    pub(crate) add: Vec<String>,
    /// Add the recommended checks
    #[arg(long)]
    pub(crate) add_recommended: bool,
    /// Agent for the added checks, by name or as id:12; created if necessary. By default an agent named after the host
    #[arg(long)]
    pub(crate) agent: Option<String>,
    /// Interval of the added checks: 60, 5m
    #[arg(long, value_name = "DURATION", value_parser = crate::commands::io::time::seconds_in(1..=86_400))]
    pub(crate) interval: Option<u32>,
}
