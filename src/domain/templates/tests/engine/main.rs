//! Tests of template documents, and of the plans that policies yield.
#![allow(clippy::unwrap_used)] // a failed step should fail the test

mod documents;
mod plans;

use elpis_templates::{Values, WalkedColumns};

/// Has a check, reported modules, and a table with names in column 1, states in column 2 and a counter in column 3.
const SWITCH: &str = r#"
name: Switch
variables:
  - {name: limit, type: number, default: 90}
checks:
  - {name: Latency, check: "latency {{address}}", critical: "{{limit}}..", reason: Users notice it.}
modules:
  - {name: Disk /, critical: 99..}
  - {name: Disk *, warning: 80.., critical: "{{limit}}.."}
tables:
  - name: Ports
    name_column: 1.3.9.1
    columns: {state: 1.3.9.2, wide: 1.3.9.3}
    where: {row: not matches ^lo}
    add_when: {state: 1}
    checks:
      - {name: "{{row}} in", check: "snmp-rate {{address}} 1.3.9.3", where: {wide: above 0}}
      - {name: "{{row}} in", check: "snmp-rate {{address}} 1.3.9.4"}
"#;

fn values(list: &[(&str, &str)]) -> Values {
    list.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

/// Returns a walk of the table of [`SWITCH`], from each row's index, name, state and counter.
fn walk(rows: &[(u32, &str, u32, u64)]) -> WalkedColumns {
    let mut columns = WalkedColumns::new();
    for (at, oid) in ["1.3.9.1", "1.3.9.2", "1.3.9.3"].into_iter().enumerate() {
        let cell = |&(index, name, state, counter): &(u32, &str, u32, u64)| {
            (vec![index], [name.to_owned(), state.to_string(), counter.to_string()][at].clone())
        };
        columns.insert(oid.to_owned(), rows.iter().map(cell).collect());
    }
    columns
}
