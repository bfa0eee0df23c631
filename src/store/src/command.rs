//! Commands: the changes that users and API clients request. Each command is a plain type. It is written
//! atomically, in one transaction with its audit log entry. It also records what changed for the services
//! (`tchange`) and which checks are due for the run history (`trun_schedule`).

/// Defines a setting that applies to every object of its type: name, label, field type, help text, getter and
/// setter.
macro_rules! setting {
    // An integer within a range.
    ($name:literal, $label:literal, $least:literal..=$most:expr, $help:literal, |$of:ident| $number:expr) => {
        setting!($name, $label, Typed::Number, $help, |$of| $number.to_string(), |$of, typed| $number =
            whole(typed, $least, $most)?)
    };
    // A duration that is stored as an integer in the given unit.
    ($name:literal, $label:literal, $unit:ident $least:literal..=$most:expr, $help:literal, |$of:ident| $number:expr) => {
        setting!($name, $label, Typed::Duration, $help, |$of| $number.to_string(), |$of, typed| $number =
            elpis_monitor::time::parse_duration_in(typed, elpis_monitor::time::Unit::$unit, $least..=$most)?)
    };
    // A single line of text with a maximum length in characters.
    ($name:expr, $label:literal, ..=$most:literal, $help:literal, |$of:ident| $text:expr) => {
        setting!($name, $label, Typed::Text, $help, |$of| $text.clone(), |$of, typed| $text =
            line(typed, $most)?)
    };
    ($name:expr, $label:literal, $typed:expr, $help:literal, |$get:ident| $shown:expr, |$set:ident, $text:ident| $change:expr) => {
        Setting {
            name: $name,
            label: $label,
            help: $help,
            typed: $typed,
            has: |_| true,
            get: |$get| $shown,
            set: |$set, $text| {
                $change;
                Ok(())
            },
        }
    };
}

mod ack_link;
mod agents;
mod channels;
mod checks;
mod compounds;
mod config;
mod delete;
mod delivery;
mod downtimes;
mod events;
mod general;
mod groups;
mod history;
mod jobs;
mod lookup;
mod module_alerts;
mod modules;
mod notifications;
mod problems;
mod restore;
mod rotation;
mod rules;
mod undo;
mod users;

pub use ack_link::{Linked, TakeByLink};
pub use agents::{AddAgent, SetAgents};
pub use channels::{DeleteWay, PutWay, TestWays, WAY, WaySettings};
pub use checks::{AddChecks, CopyChecks, NewCheck, RunCheck};
pub use compounds::{COMPOUND, DeleteCompound, PutCompound};
pub use config::{ApplyConfig, Config, ConfigAgent, ConfigGroup, ConfigModule};
pub use delete::{DeleteAgent, DeleteModule};
pub use delivery::{DELIVERY, Delivery, SetDelivery};
pub use downtimes::{AddDowntime, EndDowntime};
pub use events::{EventState, MarkEvents};
pub use general::{Backups, GENERAL, General, SetGeneral};
pub use groups::{AddGroup, DeleteGroup, GROUP, GroupSettings, SetGroup};
pub use history::{
    HISTORY, HISTORY_KEEP, History, HistoryKeep, ReleaseRetentionHold, RetentionHold, SetHistory,
};
pub(crate) use jobs::ASK_JOB;
pub use jobs::{COMPACTION, MAINTENANCE, RunJob, RunMaintenance};
pub use module_alerts::{AlertMode, ForceAlert, SetAlertMode};
pub use modules::SetModules;
pub use notifications::DecideMessage;
pub use problems::{Acknowledge, HandBack};
pub use restore::{NotificationOrigins, RestorePause, RestoredNotifications, ResumeAfterRestore};
pub use rules::{DeleteRule, PutRule, RULE, RuleSettings, SetUpAlerts};
pub use undo::Undo;
pub use users::{AddUser, DeleteUser, SetPassword, SetUser};

use crate::audit::{self, By};
use crate::batch::{Stop, fenced};
use crate::create::tell;
use crate::{CommitError, Store, StoreError, Writer};
use elpis_monitor::Wanted;
use elpis_monitor::setting::Changed;
use serde::{Deserialize, Serialize};
use sqlx::mysql::MySqlConnection;

#[cfg(feature = "testdb")]
pub(crate) use delivery::READ_DELIVERY;
#[cfg(feature = "testdb")]
pub(crate) use history::{HISTORY_PASSWORD, HISTORY_SETTINGS};
#[cfg(feature = "testdb")]
pub(crate) use restore::{COUNT_RESTORED, HEARTBEAT_IS_PAUSED, NOTIFICATION_ORIGINS};
#[cfg(feature = "testdb")]
pub(crate) const STATEMENTS: &[&[(&str, &str)]] = &[
    agents::STATEMENTS,
    checks::STATEMENTS,
    compounds::STATEMENTS,
    config::STATEMENTS,
    delivery::STATEMENTS,
    downtimes::STATEMENTS,
    events::STATEMENTS,
    general::STATEMENTS,
    groups::STATEMENTS,
    history::STATEMENTS,
    jobs::STATEMENTS,
    ack_link::STATEMENTS,
    notifications::STATEMENTS,
    module_alerts::STATEMENTS,
    modules::STATEMENTS,
    lookup::STATEMENTS,
    problems::STATEMENTS,
    delete::STATEMENTS,
    restore::STATEMENTS,
    rules::STATEMENTS,
    users::STATEMENTS,
    channels::STATEMENTS,
];
#[cfg(feature = "testdb")]
pub(crate) fn texts() -> Vec<String> {
    vec![modules::UPDATE.text(2), compounds::ELEMENTS.text(2)]
}

/// A change that the store can execute.
pub trait Command: Sync {
    /// The command's return value.
    type Done: Send;
    /// Description for the log when the database stalls, such as `adding checks`.
    const DOING: &'static str;

    /// Validates the command's values. Pure.
    ///
    /// # Errors
    /// If the values are invalid regardless of the database's content.
    fn check(&self) -> Result<(), StoreError> {
        Ok(())
    }

    /// Applies the command within a transaction. `now` is the server clock.
    fn apply(
        &self,
        c: &mut MySqlConnection,
        now: i64,
    ) -> impl Future<Output = Result<Applied<Self::Done>, Stop>> + Send;
}

/// What a command did to an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Act {
    /// The object was created.
    Added,
    /// The object's settings were changed.
    Changed,
    /// The object was deleted.
    Deleted,
    /// A run of the object was requested.
    Run,
}

/// The audit record of one object that a command affected. Stored as JSON (`taudit.detail`), so fields may be
/// added but never changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Touched {
    /// Object type: `module`, `agent`, `group`, `user`, `job`, `rule`, `alert`, `way`, `compound`,
    /// `downtime`, `problem`, `event`, `message` or `data`.
    pub kind: String,
    /// Object ID; 0 = it has none.
    #[serde(default)]
    pub id: u32,
    /// Object name.
    pub name: String,
    /// Name of the agent that the object belongs to.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub of: String,
    /// What the command did to the object.
    pub act: Act,
    /// Changed settings: name, old value, new value.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<(String, String, String)>,
    /// Settings that the command turned into overrides, which the agent's reports no longer change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub kept: Vec<String>,
    /// Human-readable description of how the object's times and schedules were interpreted; empty = it has
    /// none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub summary: String,
}

impl Touched {
    fn new(act: Act, kind: &str, id: u32, name: &str) -> Touched {
        let (kind, name) = (kind.to_owned(), name.to_owned());
        Touched {
            kind,
            id,
            name,
            of: String::new(),
            act,
            changes: Vec::new(),
            kept: Vec::new(),
            summary: String::new(),
        }
    }

    fn of(self, agent: &str) -> Touched {
        Touched { of: agent.to_owned(), ..self }
    }

    fn with_summary(self, summary: String) -> Touched {
        Touched { summary, ..self }
    }

    fn with(self, changes: Vec<Changed>) -> Touched {
        let line = |one: Changed| (one.name.to_owned(), one.values.0, one.values.1);
        Touched { changes: changes.into_iter().map(line).collect(), ..self }
    }
}

/// The result of a command that has been applied but not yet committed.
#[derive(Debug)]
pub struct Applied<T> {
    /// The command's return value.
    pub done: T,
    /// The affected objects; empty = nothing needed to change.
    pub touched: Vec<Touched>,
}

impl<T> Applied<T> {
    fn one(done: T, touched: Touched) -> Applied<T> {
        Applied { done, touched: vec![touched] }
    }
}

/// The result of a committed command.
#[derive(Debug)]
pub struct Ordered<T> {
    /// The command's return value.
    pub done: T,
    /// The affected objects; empty = nothing needed to change.
    pub touched: Vec<Touched>,
    /// ID of the command's audit log entry.
    pub audit: Option<u64>,
}

impl<T> Ordered<T> {
    /// Returns how the times and schedules of the first affected object were interpreted; empty = it has
    /// none.
    pub fn summary(&self) -> &str {
        self.touched.first().map_or("", |touched| &touched.summary)
    }

    /// Returns the ID of the audit log entry with which the command can be undone, if it can be.
    pub fn undo(&self) -> Option<u64> {
        self.audit.filter(|_| undo::can_undo(&self.touched))
    }
}

/// A settings update for one module or agent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Change<Id> {
    /// ID of the module or agent.
    pub id: Id,
    /// New values by setting name, as entered. The value `file` clears an override, so that the agent's
    /// reports control the setting again.
    pub wanted: Wanted,
    /// Expected current values; the update fails if they differ.
    pub stands: Wanted,
    /// Overrides to clear, so that the agent's reports control these settings again.
    pub give_back: Vec<String>,
}

impl<Id> Change<Id> {
    /// Creates an unconditional update of these settings.
    pub fn new(id: Id, wanted: Wanted) -> Change<Id> {
        Change { id, wanted, stands: Wanted::new(), give_back: Vec::new() }
    }

    /// Splits the update into the overrides to clear and the settings that get a value.
    fn split(&self, in_files: &[&str]) -> (Vec<String>, Wanted) {
        let back = |name: &str, value: &str| value.trim() == "file" && in_files.contains(&name);
        let mut given = self.give_back.clone();
        given.extend(
            self.wanted.iter().filter(|(name, value)| back(name, value)).map(|(name, _)| name.clone()),
        );
        let wanted = self.wanted.iter().filter(|(name, value)| !back(name, value));
        (given, wanted.map(|(name, value)| (name.clone(), value.clone())).collect())
    }

    /// Fails if a setting no longer has its expected value, which means that it was changed concurrently.
    fn still_stands(&self, what: &str, now: impl Fn(&str) -> Option<String>) -> Result<(), StoreError> {
        let other = self.stands.iter().find(|(name, value)| now(name).is_some_and(|now| now != **value));
        match other {
            None => Ok(()),
            Some((name, _)) => Err(StoreError::Taken(format!(
                "{what} changed in the meantime: {name} is now {:?}; nothing was saved, review the \
                 current values and try again",
                now(name).unwrap_or_default()
            ))),
        }
    }
}

impl Store {
    /// Executes a command and writes its audit log entry. A command whose outcome is unknown may be retried
    /// with the same audit context.
    pub async fn order<C: Command>(
        &self,
        w: &Writer,
        by: &By,
        command: &C,
        now: i64,
    ) -> Result<Ordered<C::Done>, CommitError> {
        command.check().map_err(CommitError::NotDone)?;
        Ok(fenced!(self, w, C::DOING, |c| {
            let Applied { done, touched } = match command.apply(c, now).await {
                // The first attempt was committed, but the primary changed before it could confirm that.
                Err(Stop::Error(_)) if audit::is_there(c, by).await? => {
                    let text =
                        "the first attempt already applied this change; check the current state".to_owned();
                    return Err(StoreError::Taken(text).into());
                }
                applied => applied?,
            };
            let audit = if touched.is_empty() { None } else { audit::done(c, w, by, &touched, now).await? };
            Ok(Ordered { done, touched, audit })
        })?)
    }

    /// Applies a command and rolls it back. Returns what the command would affect, and changes nothing.
    pub async fn try_out<C: Command>(
        &self,
        w: &Writer,
        command: &C,
        now: i64,
    ) -> Result<Applied<C::Done>, CommitError> {
        command.check().map_err(CommitError::NotDone)?;
        let mut seen = None;
        let ended: Result<(), Stop> = fenced!(self, w, C::DOING, |c| {
            seen = Some(command.apply(c, now).await?);
            Err(Stop::Known)
        });
        match (ended, seen) {
            (Err(Stop::Known), Some(applied)) => Ok(applied),
            (Err(stop), _) => Err(stop.into()),
            (Ok(()), _) => {
                Err(CommitError::NotDone(StoreError::Invalid("the dry run produced no result".to_owned())))
            }
        }
    }
}

/// Formats IDs as a JSON array for `JSON_TABLE`. They are sorted, because rows are locked in key order.
fn json_ids(ids: impl Iterator<Item = u32>) -> String {
    let mut ids: Vec<u32> = ids.collect();
    ids.sort_unstable();
    ids.dedup();
    serde_json::Value::from(ids).to_string()
}
