//! Converts variable bindings to text, with the type names of Net-SNMP.

use async_snmp::VarBind;
use elpis_monitor::trap::TrapVariable;

/// Maximum size of a trap's variables in memory. Thousands of traps are read at once, and the variables of one datagram
/// could otherwise take more than a megabyte.
const MAX_TOTAL_BYTES: usize = 32 << 10;
/// Estimated memory of a variable without its texts.
const OVERHEAD_BYTES: usize = 100;
/// `snmpTrapCommunity.0`, in which a relay passes on the sender's community (RFC 3584).
const FORWARDED_COMMUNITY_OID: &str = "1.3.6.1.6.3.18.1.4.0";

/// Returns the estimated memory of a variable.
pub(crate) fn size(variable: &TrapVariable) -> usize {
    OVERHEAD_BYTES + variable.oid.len() + variable.value.len()
}

/// Shortens the variables to the maximum size, and appends a variable that says so.
pub(crate) fn limit_size(variables: &mut Vec<TrapVariable>) {
    let mut total = 0;
    let exceeds = |variable: &TrapVariable| {
        total += size(variable);
        total > MAX_TOTAL_BYTES
    };
    let Some(last) = variables.iter().position(exceeds) else { return };
    let omitted = variables.len() - last - 1;
    variables.truncate(last + 1);
    let text = &mut variables[last].value;
    let length = text.len().saturating_sub(total - MAX_TOTAL_BYTES);
    text.truncate((0..=length).rfind(|at| text.is_char_boundary(*at)).unwrap_or(0));
    let value =
        format!("The trap is too large: the previous value is cut off, and {omitted} variables are omitted");
    variables.push(TrapVariable { oid: "0.0".to_owned(), value_type: "STRING".to_owned(), value });
}

/// Converts a binding. A forwarded community is a credential, so it is masked before it can reach alerts and reports.
pub(crate) fn convert(binding: &VarBind) -> TrapVariable {
    let oid = binding.oid.to_string();
    let (value_type, value) = if oid == FORWARDED_COMMUNITY_OID {
        ("STRING", "(hidden)".to_owned())
    } else {
        let content = elpis_snmp::decode_value(binding);
        (elpis_snmp::type_name(&binding.value, &content), content.into_text())
    };
    TrapVariable { oid, value_type: value_type.to_owned(), value }
}
