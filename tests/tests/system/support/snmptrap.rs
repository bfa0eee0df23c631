//! Runs Net-SNMP's `snmptrap`, `snmpinform` and `snmpget`, which `scripts/setup` unpacks.

use std::process::{Command, Stdio};

/// Returns a command for one of these programs that reads no configuration and no MIB files. `arguments` are
/// separated by spaces. `state` is a directory for the program's engine ID.
pub(crate) fn net_snmp(program: &str, arguments: &str, state: &std::path::Path) -> Command {
    let here = std::env::current_dir().unwrap();
    let tools = here.ancestors().find_map(|up| up.join("target/tools/snmptrap").canonicalize().ok());
    let tools = tools.expect("target/tools/snmptrap is missing; run `make setup` to install it");
    let mut command = Command::new(tools.join("usr/bin").join(program));
    command.env("LD_LIBRARY_PATH", tools.join(format!("usr/lib/{}-linux-gnu", std::env::consts::ARCH)));
    command.env("MIBS", "").env("SNMPCONFPATH", state).env("SNMP_PERSISTENT_DIR", state);
    command.args(arguments.split_whitespace()).stdin(Stdio::null());
    command
}
