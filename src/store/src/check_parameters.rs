//! The stored form of a check's parameters. Performs no I/O.
//!
//! They are one versioned JSON document in `tcp_send`, which no check type with parameters uses otherwise. That column is
//! encrypted, exists before the schema is migrated, and is preserved by nodes of earlier versions.

use elpis_monitor::{Check, Module};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const VERSION: u32 = 1;

#[derive(Serialize, Deserialize)]
struct Document {
    version: u32,
    parameters: BTreeMap<String, String>,
}

/// Moves the parameters into the text to send.
pub(crate) fn pack(check: &mut Check) {
    if !check.parameters.is_empty() {
        let document = Document { version: VERSION, parameters: std::mem::take(&mut check.parameters) };
        check.send = serde_json::json!(document).to_string();
    }
}

/// Reverses [`pack`]. A document of a later version stays in place, and the probe reports the missing settings.
pub(crate) fn unpack(module: &mut Module) {
    let has_parameters = module.check_type().is_some_and(|check_type| !check_type.has_setting("send"));
    if let Some(check) = module.check.as_mut().filter(|check| has_parameters && check.send.starts_with('{'))
        && let Ok(Document { version: VERSION, parameters }) = serde_json::from_str(&check.send)
    {
        (check.send, check.parameters) = (String::new(), parameters);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_monitor::check::definition::parse;

    fn unpacked(definition: &str, stored: &str) -> Check {
        let mut module = parse(definition, None, 0).unwrap();
        module.check = Some(Check { send: stored.to_owned(), ..Check::default() });
        unpack(&mut module);
        module.check.unwrap()
    }

    #[test]
    fn reads_only_version_1_and_never_a_text_to_send() {
        let stored = r#"{"parameters":{"url":"https://a/"},"version":1}"#;
        let mut check = unpacked("http a", stored);
        assert_eq!((check.parameter("url"), check.send.as_str()), ("https://a/", ""));
        pack(&mut check);
        assert_eq!(unpacked("http a", &check.send).parameter("url"), "https://a/");
        assert_eq!(unpacked("tcp a:1", stored).send, stored);
        let later = stored.replace(":1}", ":2}");
        assert_eq!(unpacked("http a", &later).send, later);
    }
}
