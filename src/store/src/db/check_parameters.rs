//! The stored form of a check's parameters. Performs no I/O.
//!
//! They are one versioned JSON document in `tcp_send`, which no check type with parameters uses otherwise. That column is
//! encrypted, exists before the schema is migrated, and is preserved by nodes of earlier versions.
//!
//! SNMP checks otherwise store their version in that column, and earlier nodes would take a document for version 1. So an
//! SNMP check with parameters also has its version and OID in the document, and [`OID_PLACEHOLDER`] in `snmp_oid`. Those
//! nodes then report an error, and send nothing.

use elpis_monitor::{Check, Module};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::mem::{replace, take};

const VERSION: u32 = 1;
const OID_PLACEHOLDER: &str = "this check runs when all nodes are updated";

#[derive(Serialize, Deserialize)]
struct Document {
    version: u32,
    parameters: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    snmp_version: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    oid: String,
}

/// Moves the parameters into the text to send.
pub(crate) fn pack(check: &mut Check) {
    if !check.parameters.is_empty() {
        let (snmp_version, oid) = match check.oid.is_empty() {
            true => Default::default(),
            false => (take(&mut check.send), replace(&mut check.oid, OID_PLACEHOLDER.to_owned())),
        };
        let document =
            Document { version: VERSION, parameters: take(&mut check.parameters), snmp_version, oid };
        check.send = serde_json::json!(document).to_string();
    }
}

/// Reverses [`pack`]. A document of a later version stays in place, and the probe reports the missing settings.
pub(crate) fn unpack(module: &mut Module) {
    let has_parameters = module.check_type().is_some_and(|check_type| !check_type.has_setting("send"));
    if let Some(check) = module.check.as_mut().filter(|check| has_parameters && check.send.starts_with('{'))
        && let Ok(Document { version: VERSION, parameters, snmp_version, oid }) =
            serde_json::from_str(&check.send)
    {
        (check.send, check.parameters) = (snmp_version, parameters);
        if check.oid == OID_PLACEHOLDER {
            check.oid = oid;
        }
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
    fn an_snmp_check_with_parameters_stores_no_oid_that_an_earlier_node_could_request() {
        for (definition, stored_oid) in [
            ("snmp a 1.3.6 v1", "1.3.6"),
            ("snmp a 1.3.6 user kim", OID_PLACEHOLDER),
            ("snmp-bool a 1.3.6.1.2.1.2.2.1.8 row eth0", OID_PLACEHOLDER),
        ] {
            let module = parse(definition, None, 0).unwrap();
            let mut stored = module.clone();
            pack(stored.check.as_mut().unwrap());
            assert_eq!(stored.check.as_ref().unwrap().oid, stored_oid);
            unpack(&mut stored);
            assert_eq!(stored, module);
        }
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
