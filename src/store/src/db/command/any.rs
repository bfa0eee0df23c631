//! A command of any type, with conflict detection.

use super::{Applied, AuditAction, AuditChange, Command, DynCommand, GroupTargets, concurrent_change};
use crate::StoreError;
use crate::db::transaction::TxAbort;
use elpis_monitor::SettingValues;
use futures_util::future::BoxFuture;
use sqlx::mysql::MySqlConnection;
use std::fmt;

/// A [`Command`] without its output, so that different commands have one type.
pub struct AnyCommand {
    command: Box<dyn DynCommand<Output = ()> + Send>,
    expected: SettingValues,
}

impl AnyCommand {
    /// Wraps a command.
    pub fn new(command: impl Command + Send + 'static) -> AnyCommand {
        AnyCommand { command: Box::new(WithoutOutput(command)), expected: SettingValues::new() }
    }

    /// Makes the command fail if it replaces a value other than the expected one, which means that somebody else has
    /// changed it. The old values are those in the audit record of the first affected object.
    #[must_use]
    pub fn expecting(self, expected: SettingValues) -> AnyCommand {
        AnyCommand { expected, ..self }
    }

    fn ensure_expected(&self, change: &AuditChange) -> Result<(), StoreError> {
        // Both values of a secret are recorded alike.
        for (name, old, _) in change.changes.iter().filter(|(_, old, new)| old != new) {
            if self.expected.get(name).is_some_and(|expected| expected != old) {
                return Err(concurrent_change(&format!("the {} {}", change.kind, change.name), name, old));
            }
        }
        Ok(())
    }
}

impl DynCommand for AnyCommand {
    type Output = ();

    fn description(&self) -> &'static str {
        self.command.description()
    }

    fn validate(&self) -> Result<(), StoreError> {
        self.command.validate()
    }

    fn targets(&self) -> GroupTargets {
        self.command.targets()
    }

    fn run<'a>(
        &'a self,
        c: &'a mut MySqlConnection,
        now: i64,
    ) -> BoxFuture<'a, Result<Applied<()>, TxAbort>> {
        Box::pin(async move {
            let applied = self.command.run(c, now).await?;
            if let Some(change) =
                applied.affected.first().filter(|change| change.action == AuditAction::Changed)
            {
                // The error rolls the change back.
                self.ensure_expected(change)?;
            }
            Ok(applied)
        })
    }
}

impl fmt::Debug for AnyCommand {
    /// Omits the values, which may be secret.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "AnyCommand({})", self.description())
    }
}

impl<C: Command + Send + 'static> From<C> for AnyCommand {
    fn from(command: C) -> AnyCommand {
        AnyCommand::new(command)
    }
}

struct WithoutOutput<C>(C);

#[async_trait::async_trait]
impl<C: Command> Command for WithoutOutput<C> {
    type Output = ();
    const DESCRIPTION: &'static str = C::DESCRIPTION;

    fn check(&self) -> Result<(), StoreError> {
        self.0.check()
    }

    fn group_targets(&self) -> GroupTargets {
        self.0.group_targets()
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, TxAbort> {
        Ok(Applied { output: (), affected: self.0.apply(c, now).await?.affected })
    }
}
