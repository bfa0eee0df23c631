//! The remark "confirmed from n1 and n2" in a failure's reason. It is stored with the module's state, from which problems,
//! notifications and the shard's next owner take it.

use elpis_source_api::CheckResult;

const PREFIX: &str = "(confirmed from ";
/// The store truncates a longer reason.
const MAX_REASON_CHARS: usize = 500;

/// Returns the nodes that a reason names.
pub(super) fn confirming_nodes(reason: &str) -> Option<&str> {
    Some(reason.strip_suffix(')')?.rsplit_once(PREFIX)?.1)
}

/// Adds the remark to a result's error or note.
pub(super) fn add_nodes(result: &mut CheckResult, nodes: &str) {
    let reason = result.found.as_mut().err().unwrap_or(&mut result.note);
    let with_remark = |reason: &str| format!("{reason} (confirmed from {nodes})");
    let kept: String = reason.chars().take(MAX_REASON_CHARS.saturating_sub(with_remark("").len())).collect();
    with_remark(&kept).trim_start().clone_into(reason);
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_monitor::ModuleId;

    #[test]
    fn the_remark_survives_empty_and_long_reasons() {
        for found in [Ok("0".to_owned()), Err("é".repeat(600))] {
            let mut result = CheckResult {
                module: ModuleId(1),
                shard: 0,
                slot: 1,
                forced: false,
                found,
                note: String::new(),
            };
            add_nodes(&mut result, "n1 and n2");
            let reason = result.found.err().unwrap_or(result.note);
            assert!(reason.chars().count() <= MAX_REASON_CHARS);
            assert_eq!(confirming_nodes(&reason), Some("n1 and n2"));
        }
        assert_eq!(confirming_nodes("refused (os error 111)"), None);
    }
}
