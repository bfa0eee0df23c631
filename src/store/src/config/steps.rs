//! Applies the commands of a configuration file in one transaction.

use crate::StoreError;
use crate::db::command::{Applied, AuditAction, AuditChange, Command};
use crate::db::transaction::TxAbort;
use async_trait::async_trait;
use sqlx::mysql::MySqlConnection;
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::fmt;
use std::pin::Pin;

/// Maximum number of errors to report for one file.
const MAX_ERRORS: usize = 20;

type StepFuture<'a> = Pin<Box<dyn Future<Output = Result<Vec<AuditChange>, TxAbort>> + Send + 'a>>;

/// A [`Command`] without its output, so that different commands fit in one list.
trait AnyCommand: Send + Sync {
    fn validate(&self) -> Result<(), StoreError>;
    fn run<'a>(&'a self, c: &'a mut MySqlConnection, now: i64) -> StepFuture<'a>;
}

impl<C: Command + Send> AnyCommand for C {
    fn validate(&self) -> Result<(), StoreError> {
        self.check()
    }

    fn run<'a>(&'a self, c: &'a mut MySqlConnection, now: i64) -> StepFuture<'a> {
        Box::pin(async move { Ok(self.apply(c, now).await?.affected) })
    }
}

/// One command of a configuration file.
pub struct ConfigStep {
    subject: String,
    command: Box<dyn AnyCommand>,
}

impl fmt::Debug for ConfigStep {
    /// Omits the command, whose values may be secret.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "ConfigStep({})", self.subject)
    }
}

impl ConfigStep {
    /// Creates a step. Errors begin with the `subject`, such as `rule Disks`, unless it is empty.
    pub fn new(subject: &str, command: impl Command + Send + 'static) -> ConfigStep {
        ConfigStep { subject: subject.to_owned(), command: Box::new(command) }
    }

    /// Says where in the file an error is. A missing object is then an error in the file.
    fn locate(&self, error: StoreError) -> StoreError {
        let subject = &self.subject;
        let locate =
            |text: String| if text.starts_with(subject) { text } else { format!("{subject}: {text}") };
        match error {
            StoreError::Invalid(text) => StoreError::Invalid(locate(text)),
            StoreError::Conflict(text) => StoreError::Conflict(locate(text)),
            StoreError::NotFound(_) if !subject.is_empty() => StoreError::Invalid(locate(error.to_string())),
            other => other,
        }
    }
}

/// Applies the steps in order, atomically. Each step sees the changes of the previous ones.
#[derive(Clone, Copy, Debug)]
pub struct ApplySteps<'a>(pub &'a [ConfigStep]);

#[async_trait]
impl Command for ApplySteps<'_> {
    type Output = ();
    const DESCRIPTION: &'static str = "applying a configuration";

    fn check(&self) -> Result<(), StoreError> {
        combine(self.0.iter().filter_map(|step| Some(step.locate(step.command.validate().err()?))).collect())
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, TxAbort> {
        let (mut affected, mut errors) = (Vec::new(), Vec::new());
        for step in self.0 {
            match step.command.run(c, now).await {
                Ok(changes) => affected.extend(changes),
                // The transaction will be rolled back, so the remaining steps run only to find their errors too.
                Err(TxAbort::Error(error)) => match step.locate(error) {
                    error @ (StoreError::Invalid(_) | StoreError::Conflict(_)) => errors.push(error),
                    error => return Err(error.into()),
                },
                Err(other) => return Err(other),
            }
            if errors.len() == MAX_ERRORS {
                break;
            }
        }
        combine(errors)?;
        Ok(Applied { output: (), affected: merge(affected) })
    }
}

/// Fails with all errors, one per line. A single error keeps its type.
fn combine(mut errors: Vec<StoreError>) -> Result<(), StoreError> {
    if errors.len() <= 1 {
        return errors.pop().map_or(Ok(()), Err);
    }
    let lines: Vec<String> = errors.iter().take(MAX_ERRORS).map(StoreError::to_string).collect();
    Err(StoreError::Invalid(lines.join("\n")))
}

/// Lists each object once, although several steps may have changed it.
fn merge(affected: Vec<AuditChange>) -> Vec<AuditChange> {
    let (mut merged, mut positions) = (Vec::<AuditChange>::new(), HashMap::new());
    for change in affected {
        let name = if change.kind == "agent" { String::new() } else { change.name.clone() };
        match positions.entry((change.kind.clone(), change.id, name)) {
            Entry::Occupied(position) if change.action == AuditAction::Changed => {
                let first: &mut AuditChange = &mut merged[*position.get()];
                first.changes.extend(change.changes);
                first.overrides.extend(change.overrides);
            }
            entry => {
                entry.or_insert(merged.len());
                merged.push(change);
            }
        }
    }
    merged
}
