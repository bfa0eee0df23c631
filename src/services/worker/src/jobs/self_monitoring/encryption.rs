//! The module for the encryption of stored credentials. Performs no I/O.

use super::report::{Report, boolean};
use elpis_node_api::ENCRYPTED_SECRETS_LEVEL;
use elpis_store::EncryptionSummary;
use elpis_store::secrets::{LEVEL_ZERO_GRACE_S, OLD_NODE_WARNING};

/// Seconds after which the consoles' summary no longer proves anything.
const MAX_SUMMARY_AGE_S: i64 = 3 * EncryptionSummary::CHECK_INTERVAL_S;
/// Seconds that a conversion may take or fail before the module is critical.
const CONVERSION_GRACE_S: i64 = 900;

/// Adds the module. `level` is the cluster's compatibility level.
pub(super) fn measure(
    report: &mut Report<'_>,
    summary: &Result<Option<EncryptionSummary>, String>,
    level: u16,
) {
    let definition = boolean(
        "Credential encryption".to_owned(),
        "Whether every node can decrypt the stored credentials, and their conversion has finished",
    );
    let has_old_node = match level {
        0 => report.duration_s("compatibility level 0") >= LEVEL_ZERO_GRACE_S,
        level => level < ENCRYPTED_SECRETS_LEVEL,
    };
    let summary = match summary {
        Ok(Some(summary)) if report.now - summary.checked_at < MAX_SUMMARY_AGE_S => summary,
        Ok(_) => {
            let why = "No console has checked the stored credentials recently; run `elpis secret status`";
            return report.add_unreadable(definition, why, false);
        }
        Err(why) => return report.add_unreadable(definition, why, false),
    };
    let (error, grace_s) = if summary.unreadable_values > 0 {
        let count = summary.unreadable_values;
        (
            Some(format!(
                "Credentials that cannot be decrypted: {count}. `elpis secret status` lists them and the remedy"
            )),
            0,
        )
    } else if summary.is_active_key_unreadable {
        (Some("The data key cannot be decrypted; run `elpis secret recover`".to_owned()), 0)
    } else if has_old_node && (summary.has_active_key || summary.encrypted > 0) {
        (Some(OLD_NODE_WARNING.to_owned()), 0)
    } else if !summary.error.is_empty() {
        (Some(format!("Cannot convert the stored credentials: {}", summary.error)), CONVERSION_GRACE_S)
    } else {
        let count = summary.unconverted;
        let text = format!("Credentials that are not converted yet: {count}. See `elpis secret status`");
        ((count > 0).then_some(text), CONVERSION_GRACE_S)
    };
    report.add_check(definition, error, grace_s, false);
}
