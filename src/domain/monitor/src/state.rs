//! States that are stored or sent by name. The names are released, and must never change.

use serde::{Deserialize, Serialize};

macro_rules! states {
    ($($(#[$doc:meta])* $type:ident { $($(#[$variant_doc:meta])* $variant:ident = $name:literal,)* })*) => {$(
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
        pub enum $type {
            $($(#[$variant_doc])* #[serde(rename = $name)] $variant,)*
            /// A state of a newer release.
            #[default]
            #[serde(other, rename = "unknown")]
            Unknown,
        }

        impl $type {
            /// Returns the state's name.
            pub const fn as_str(self) -> &'static str {
                match self {
                    $($type::$variant => $name,)*
                    $type::Unknown => "unknown",
                }
            }

            /// Returns the state that has this name.
            pub fn from_name(name: &str) -> $type {
                match name {
                    $($name => $type::$variant,)*
                    _ => $type::Unknown,
                }
            }
        }
    )*};
}

states! {
    /// How far the delivery of a notification has come.
    NotificationState {
        /// It waits for its next attempt.
        Queued = "queued",
        /// A worker has taken it.
        Claimed = "claimed",
        /// It is being sent, and may have arrived.
        Handing = "handing",
        /// The receiver has accepted it.
        Sent = "sent",
        /// No further attempt is made.
        Failed = "failed",
        /// It may have arrived, and needs review.
        Held = "held",
        /// It was cancelled.
        Dropped = "dropped",
    }

    /// Whether a token can enroll agents.
    TokenState {
        /// It can.
        Active = "active",
        /// An operator has revoked it.
        Revoked = "revoked",
        /// It has enrolled its maximum number of agents.
        UsedUp = "used_up",
        /// Its lifetime is over.
        Expired = "expired",
        /// Its group no longer exists.
        GroupDeleted = "group_deleted",
    }

    /// The state of an agent's remote configuration.
    ConfigState {
        /// No configuration is stored.
        None = "none",
        /// It is switched off in the console.
        Disabled = "disabled",
        /// The agent's own file switches it off.
        DisabledLocally = "disabled_locally",
        /// It is meant for an identity that has been revoked or deleted, so it is not served.
        Withheld = "withheld",
        /// It is served to a Pandora FMS agent, which does not report what it runs.
        Served = "served",
        /// The agent has not confirmed the last change.
        Pending = "pending",
        /// The agent has refused or rolled back the last change, or cannot download its files.
        Failed = "failed",
        /// The agent has confirmed the current version.
        Running = "running",
        /// The agent has confirmed the current version, but has since lost contact.
        Stale = "stale",
    }

    /// How an agent's or a poller's version compares with the cluster's packages.
    UpdateState {
        /// It has refused the requested update, or rolled it back.
        Failed = "failed",
        /// Its update is requested.
        Pending = "pending",
        /// It is older, and accepts updates.
        Outdated = "outdated",
        /// It is older or another product, and does not update itself.
        Manual = "manual",
        /// It is not older.
        Current = "current",
    }

    /// The state of a run of the import.
    ImportRunState {
        /// It runs, or waits to be resumed.
        Running = "running",
        /// It has reached its end.
        Finished = "finished",
        /// An error has ended it.
        Failed = "failed",
        /// A user has ended it.
        Cancelled = "cancelled",
    }

    /// What an import did with an object.
    ImportOutcome {
        /// It works as in the source.
        Imported = "imported",
        /// It was imported with a difference.
        Different = "different",
        /// It was not imported.
        Skipped = "skipped",
    }

    /// Whether the stored credentials are encrypted.
    EncryptionState {
        /// All are.
        Encrypted = "encrypted",
        /// They are being encrypted.
        Encrypting = "encrypting",
        /// They are being decrypted.
        Decrypting = "decrypting",
        /// They will be, when a rollback is no longer possible.
        Scheduled = "scheduled",
        /// A node could not decrypt them.
        Off = "off",
        /// Something cannot be decrypted.
        Unreadable = "unreadable",
    }

    /// The result of verifying the audit log.
    AuditState {
        /// Nothing was found.
        Intact = "intact",
        /// It has been tampered with.
        Broken = "broken",
        /// It is not sealed yet.
        Pending = "pending",
    }

    /// The state of the audit stream. It is unknown until the job has reported.
    StreamState {
        /// No server is set.
        Off = "off",
        /// The server receives the records.
        Streaming = "streaming",
        /// The last attempt has failed.
        Failing = "failing",
    }

    /// How far a policy is applied.
    PolicyState {
        /// Completely.
        Applied = "applied",
        /// Some items conflict or have failed.
        Incomplete = "incomplete",
        /// Changes are being applied.
        Pending = "pending",
        /// It could not be applied.
        Failed = "failed",
        /// It is disabled.
        Paused = "paused",
    }
}

impl NotificationState {
    /// Returns whether the delivery has not ended.
    pub fn is_pending(self) -> bool {
        matches!(self, NotificationState::Queued | NotificationState::Claimed | NotificationState::Handing)
    }

    /// Returns whether a user may resend or dismiss the notification.
    pub fn needs_action(self) -> bool {
        matches!(self, NotificationState::Failed | NotificationState::Held)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_keeps_its_name_and_a_newer_one_is_unknown() {
        assert_eq!(serde_json::to_value(TokenState::UsedUp).unwrap(), "used_up");
        for (name, state) in [("held", NotificationState::Held), ("snoozed", NotificationState::Unknown)] {
            assert_eq!(NotificationState::from_name(name), state);
            assert_eq!(serde_json::from_value::<NotificationState>(name.into()).unwrap(), state);
        }
    }
}
