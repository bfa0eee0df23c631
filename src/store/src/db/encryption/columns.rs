//! The columns that hold credentials. Status, conversion and key rotation cover every entry of [`ALL`].

use elpis_secrets::Location;

/// A column whose values are encrypted. In its SQL expressions, the table has the alias `t`.
#[derive(Debug)]
pub(crate) struct SecretColumn {
    /// The name under which the status counts its values. Columns may share one.
    pub(crate) kind: &'static str,
    pub(crate) table: &'static str,
    pub(crate) column: &'static str,
    /// The first column of the primary key.
    pub(crate) key: &'static str,
    /// SQL for the text to which a value is bound. It must never change, and equal the `row` passed to the codec.
    pub(crate) row: &'static str,
    /// SQL that describes a value to an operator.
    pub(crate) label: &'static str,
    /// SQL condition for the rows in which the column holds a credential.
    pub(crate) filter: &'static str,
    /// The column's capacity for ASCII text, in bytes.
    pub(crate) max_bytes: usize,
}

impl SecretColumn {
    pub(crate) fn location<'a>(&self, row: &'a str) -> Location<'a> {
        Location { table: self.table, column: self.column, row }
    }
}

pub(crate) const TEXT_BYTES: usize = 65_535;
pub(crate) const MEDIUM_TEXT_BYTES: usize = 16_777_215;

pub(crate) const ALL: &[&SecretColumn] = &[
    &SNMP_COMMUNITY,
    &CHECK_SEND,
    &CREDENTIAL_SECRET,
    &TOTP_SECRET,
    &CHANNEL_TARGET,
    &CHANNEL_SECRET,
    &DELIVERY,
    &CERTIFICATE,
    &AGENT_PASSWORD,
    &GROUP_PASSWORD,
    &SYNC_PASSWORD,
    &SYNC_KEY,
    &EXPORT_SECRET,
    &ENDPOINT_BUNDLE,
    &SIGNING_KEY,
    &AGENT_CONFIG,
    &PUBLISHED_CONFIG,
    &UPLOADED_CONFIG,
    &PROVIDER_SECRET,
    &HELD_REPORT,
    &TRAP_COMMUNITIES,
    &TRAP_PASSWORDS,
    &PUSH_TOKEN,
    &IMPORT_PASSWORD,
    &IMPORT_HISTORY_PASSWORD,
];

/// A module's ID is unknown until its row is inserted, but its position is known, and is never reused.
pub(crate) const SNMP_COMMUNITY: SecretColumn = SecretColumn {
    kind: "SNMP communities",
    table: "tagent_module",
    column: "snmp_community",
    key: "id_agent_module",
    row: "CONCAT(t.id_agent, ':', t.position)",
    label: "CONCAT('SNMP community of check ', t.name, ' (ID ', t.id_agent_module, ')')",
    filter: "TRUE",
    max_bytes: 1500,
};

/// SNMP checks store their protocol version in the column of [`CHECK_SEND`]. It is not encrypted.
pub(super) const SNMP_VERSIONS: [&str; 3] = ["1", "2", "2c"];

pub(crate) const CHECK_SEND: SecretColumn = SecretColumn {
    kind: "Texts that checks send",
    column: "tcp_send",
    label: "CONCAT('text to send of check ', t.name, ' (ID ', t.id_agent_module, ')')",
    filter: "CAST(t.tcp_send AS BINARY) NOT IN ('1', '2', '2c')",
    max_bytes: TEXT_BYTES,
    ..SNMP_COMMUNITY
};

pub(crate) const CREDENTIAL_SECRET: SecretColumn = SecretColumn {
    kind: "Named credentials",
    table: "tcredential",
    column: "secret",
    key: "id",
    row: "t.id",
    label: "CONCAT('credential ', t.name)",
    filter: "TRUE",
    max_bytes: TEXT_BYTES,
};

pub(crate) const PUSH_TOKEN: SecretColumn = SecretColumn {
    kind: "Push URLs",
    table: "tpush_url",
    column: "token",
    key: "id_agent_module",
    row: "CAST(t.id_agent_module AS CHAR)",
    label: "CONCAT('URL of the push check with ID ', t.id_agent_module)",
    filter: "TRUE",
    max_bytes: 600,
};

pub(crate) const IMPORT_PASSWORD: SecretColumn = SecretColumn {
    kind: "Import passwords",
    table: "timport",
    column: "password",
    label: "'password of the Pandora FMS database'",
    max_bytes: 2000,
    ..CREDENTIAL_SECRET
};

pub(crate) const IMPORT_HISTORY_PASSWORD: SecretColumn = SecretColumn {
    column: "history_password",
    label: "'password of the Pandora FMS history database'",
    ..IMPORT_PASSWORD
};

/// A user has at most one authenticator app.
pub(crate) const TOTP_SECRET: SecretColumn = SecretColumn {
    kind: "Authenticator secrets",
    table: "tuser_factor",
    column: "secret",
    key: "id",
    row: "t.id_user",
    label: "CONCAT('authenticator app of user ', t.id_user)",
    filter: "TRUE",
    max_bytes: 600,
};

pub(crate) const PROVIDER_SECRET: SecretColumn = SecretColumn {
    kind: "Sign-in provider secrets",
    table: "tidentity_provider",
    label: "CONCAT('secret of sign-in provider ', t.name)",
    ..CREDENTIAL_SECRET
};

pub(crate) const TRAP_COMMUNITIES: SecretColumn = SecretColumn {
    kind: "Trap communities and passwords",
    table: "ttrap_receiver",
    label: "'communities of the trap receiver'",
    max_bytes: MEDIUM_TEXT_BYTES,
    ..CREDENTIAL_SECRET
};

pub(crate) const TRAP_PASSWORDS: SecretColumn = SecretColumn {
    table: "ttrap_user",
    label: "CONCAT('passwords of trap user ', t.name)",
    ..TRAP_COMMUNITIES
};

pub(crate) const CHANNEL_TARGET: SecretColumn = SecretColumn {
    kind: "Channel targets and keys",
    table: "talert_actions",
    column: "target",
    key: "id",
    row: "t.id",
    label: "CONCAT('target of channel ', t.name)",
    filter: "TRUE",
    max_bytes: TEXT_BYTES,
};

pub(crate) const CHANNEL_SECRET: SecretColumn =
    SecretColumn { column: "secret", label: "CONCAT('key of channel ', t.name)", ..CHANNEL_TARGET };

/// A restore copies the stored `heartbeat` to `paused_heartbeat`, so both are bound to the same name.
pub(crate) const DELIVERY: SecretColumn = SecretColumn {
    kind: "Delivery, backup and history credentials",
    table: "tdelivery",
    column: "value",
    key: "token",
    row: "IF(t.token='paused_heartbeat', 'heartbeat', t.token)",
    label: "CONCAT('setting ', t.token)",
    filter: "t.token IN ('relay_password', 'oauth_client_secret', 'oauth_refresh_token', 'proxy_password', \
        'heartbeat', 'paused_heartbeat', 's3_secret_key', 'sftp_key', 'history_db_pass', 'pandora_api_password', 'audit_stream_key')",
    max_bytes: TEXT_BYTES,
};

pub(crate) const CERTIFICATE: SecretColumn = SecretColumn {
    kind: "Console certificates",
    label: "CONCAT('console certificate ', IF(t.token LIKE 'certificate:(%', '', 'of node '), SUBSTRING(t.token, 13))",
    filter: "t.token LIKE 'certificate:%'",
    max_bytes: MEDIUM_TEXT_BYTES,
    ..DELIVERY
};

pub(crate) const AGENT_PASSWORD: SecretColumn = SecretColumn {
    kind: "Agent and group passwords",
    table: "tconfig",
    column: "value",
    key: "id_config",
    row: "t.token",
    label: "CONCAT('setting ', t.token)",
    filter: "t.token='agents_password'",
    max_bytes: TEXT_BYTES,
};

pub(crate) const GROUP_PASSWORD: SecretColumn = SecretColumn {
    kind: AGENT_PASSWORD.kind,
    table: "tgroup",
    column: "password",
    key: "id_group",
    row: "t.id_group",
    label: "CONCAT('password of group ', t.name)",
    filter: "TRUE",
    max_bytes: 600,
};

pub(crate) const SYNC_PASSWORD: SecretColumn = SecretColumn {
    kind: "Sync remote credentials",
    table: "tsync_remote",
    column: "password",
    key: "id",
    row: "t.id",
    label: "CONCAT('password of sync remote ', t.name)",
    filter: "TRUE",
    max_bytes: 1200,
};

pub(crate) const SYNC_KEY: SecretColumn = SecretColumn {
    column: "private_key",
    label: "CONCAT('private key of sync remote ', t.name)",
    max_bytes: TEXT_BYTES,
    ..SYNC_PASSWORD
};

pub(crate) const EXPORT_SECRET: SecretColumn = SecretColumn {
    kind: "Export passwords and tokens",
    table: "texport_target",
    label: "CONCAT('password or token of export target ', t.name)",
    ..CREDENTIAL_SECRET
};

pub(crate) const ENDPOINT_BUNDLE: SecretColumn = SecretColumn {
    kind: "Enrollment keys",
    table: "tagent_authority",
    column: "endpoint_bundle",
    key: "id",
    row: "t.id",
    label: "'TLS key for enrolled agents'",
    filter: "TRUE",
    max_bytes: TEXT_BYTES,
};

pub(crate) const SIGNING_KEY: SecretColumn = SecretColumn {
    column: "signing_key",
    label: "'signing key for enrolled agents'",
    max_bytes: 1000,
    ..ENDPOINT_BUNDLE
};

pub(crate) const AGENT_CONFIG: SecretColumn = SecretColumn {
    kind: "Remote configurations",
    table: "tagent_config_version",
    column: "content",
    key: "agent_name",
    row: "CONCAT(t.version, ':', RTRIM(t.agent_name))",
    label: "CONCAT('version ', t.version, ' of the configuration of agent ', t.agent_name)",
    filter: "TRUE",
    max_bytes: MEDIUM_TEXT_BYTES,
};

/// Only the files for Pandora FMS agents. Those for enrolled agents are encrypted to the agent.
pub(crate) const PUBLISHED_CONFIG: SecretColumn = SecretColumn {
    table: "tagent_file",
    key: "name",
    row: "t.name",
    label: "CONCAT('published configuration of agent ', t.agent_name)",
    filter: "t.name LIKE '%.conf'",
    ..AGENT_CONFIG
};

pub(crate) const UPLOADED_CONFIG: SecretColumn = SecretColumn {
    table: "tagent_upload",
    row: "RTRIM(t.agent_name)",
    label: "CONCAT('uploaded configuration of agent ', t.agent_name)",
    ..AGENT_CONFIG
};

/// Only the reports that contain a group password.
pub(crate) const HELD_REPORT: SecretColumn = SecretColumn {
    kind: AGENT_PASSWORD.kind,
    table: "treport_held",
    column: "content",
    key: "id",
    row: "RTRIM(t.agent_name)",
    label: "CONCAT('held report of agent ', t.agent_name)",
    filter: "(LEFT(t.content, 8)='$elpis1$' OR LOCATE('group_password', t.content)>0)",
    max_bytes: MEDIUM_TEXT_BYTES,
};

/// Returns the row identifier for [`UPLOADED_CONFIG`] and [`HELD_REPORT`]. The database ignores trailing spaces in names.
pub(crate) fn upload_row(agent: &str) -> &str {
    agent.trim_end_matches(' ')
}

/// Returns the row identifier for [`AGENT_CONFIG`].
pub(crate) fn config_row(agent: &str, version: u32) -> String {
    format!("{version}:{}", upload_row(agent))
}
