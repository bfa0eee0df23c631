//! Versions of programs that await a second user's approval.

use super::read::{self, Catalog};
use super::{ProgramInfo, ProgramKind, write};
use crate::admin::approval::Approval;
use crate::db::transaction::TxAbort;
use crate::{Applied, AuditAction, AuditChange, Command, StoreError};
use async_trait::async_trait;
use elpis_agent_protocol::sha256_hex;
use elpis_monitor::setting::SettingChange;
use sqlx::mysql::MySqlConnection;

/// A version that does not run until it is approved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingProgram {
    /// What it is run for.
    pub kind: ProgramKind,
    /// The program as it will be.
    pub program: ProgramInfo,
    /// The user who made the change.
    pub requested_by: String,
}

impl PendingProgram {
    /// Returns a hash of the file and the settings, so that an approval covers exactly what was reviewed.
    pub fn fingerprint(&self) -> String {
        sha256_hex(serde_json::json!(self.program.values(self.kind)).to_string().as_bytes())
    }

    /// Deletes this version without approving it.
    pub(super) async fn discard(&self, c: &mut MySqlConnection) -> Result<AuditChange, sqlx::Error> {
        write::delete_pending(c, self.kind, &self.program.name).await?;
        Ok(audit(AuditAction::Deleted, self.kind, &self.program.name)
            .with_values(self.program.values(self.kind)))
    }

    fn changes_from(&self, active: &ProgramInfo) -> Vec<SettingChange> {
        let change = |name, get: fn(&ProgramInfo) -> String| SettingChange {
            name,
            values: (get(active), get(&self.program)),
        };
        let file = change("sha256", |one| one.file.clone().unwrap_or_default().sha256);
        let settings = self.kind.settings().iter().map(|setting| change(setting.name, setting.get));
        settings.chain([file]).filter(|change| change.values.0 != change.values.1).collect()
    }
}

pub(super) fn audit(action: AuditAction, kind: ProgramKind, name: &str) -> AuditChange {
    AuditChange::new(action, &format!("pending {}", kind.name()), 0, name)
}

/// Returns the pending version of a program.
///
/// # Errors
/// If there is none.
pub fn find_pending<'a>(
    all: &'a [PendingProgram],
    kind: ProgramKind,
    name: &str,
) -> Result<&'a PendingProgram, StoreError> {
    all.iter().find(|one| one.kind == kind && one.program.name == name).ok_or_else(|| {
        let (program, kind) = (kind.describe(&format!("{name:?}")), kind.name());
        StoreError::NotFound(format!("pending version of {program}; `elpis {kind} approval` lists them"))
    })
}

/// Approves a pending version, which the nodes run from then on.
#[derive(Clone, Debug)]
pub struct ApproveProgram {
    /// What the program is run for.
    pub kind: ProgramKind,
    /// Its name.
    pub name: String,
    /// The approval of its [`PendingProgram::fingerprint`].
    pub approval: Approval,
}

#[async_trait]
impl Command for ApproveProgram {
    type Output = ();
    const DESCRIPTION: &'static str = "approving a program";

    async fn apply(&self, c: &mut MySqlConnection, _: i64) -> Result<Applied<()>, TxAbort> {
        let (kind, name) = (self.kind, self.name.as_str());
        let catalog = Catalog::lock(c, kind).await?;
        let pending = find_pending(&catalog.pending, kind, name)?;
        catalog.policy.verify(&self.approval, &pending.requested_by, &pending.fingerprint())?;
        let sha256 = pending.program.require_file()?.sha256.as_str();
        let content =
            read::contents(c, &[sha256]).await?.remove(sha256).ok_or_else(|| read::missing_file(sha256))?;
        write::save(c, kind, None, &pending.program, Some(&content)).await?;
        write::delete_pending(c, kind, name).await?;
        let (action, changes) = match catalog.find(name).0 {
            Some(active) => (AuditAction::Changed, pending.changes_from(active)),
            None => (AuditAction::Added, pending.changes_from(&ProgramInfo::default())),
        };
        Ok(Applied::single((), AuditChange::new(action, kind.name(), 0, name).with_changes(changes)))
    }
}

/// Deletes the pending version of the program with this name.
#[derive(Clone, Debug)]
pub struct RejectProgram(pub ProgramKind, pub String);

#[async_trait]
impl Command for RejectProgram {
    type Output = ();
    const DESCRIPTION: &'static str = "rejecting a change to a program";

    async fn apply(&self, c: &mut MySqlConnection, _: i64) -> Result<Applied<()>, TxAbort> {
        let catalog = Catalog::lock(c, self.0).await?;
        Ok(Applied::single((), find_pending(&catalog.pending, self.0, &self.1)?.discard(c).await?))
    }
}
