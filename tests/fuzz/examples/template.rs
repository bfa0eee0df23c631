//! Fuzzes the YAML reader and templates: parsing, and the expansion of a valid template.
#![no_main]

use elpis_regex::Budget;
use elpis_templates::{Host, TableRow, Template, Values};
use libfuzzer_sys::fuzz_target;

fn parse_and_expand(source: &str) {
    let Ok(template) = Template::parse(source) else { return };
    let (host, values) = (Host { name: "web-1", address: "2001:db8::1" }, Values::new());
    if let Ok(checks) = template.expand(host, &values) {
        assert_eq!(checks.len(), template.checks.len());
    }
    let rows = [TableRow { name: "eth0".into(), index: "1".into(), ..TableRow::default() }];
    for table in &template.tables {
        let _ = template.expand_table(table, &rows, host, &values);
    }
    let _ = template.expand_rules(&values);
    let _ = template.renamed_source("Copy");
}

// The patterns share one budget, as they do in a request.
fuzz_target!(|bytes: &[u8]| Budget::default().run(|| parse_and_expand(&String::from_utf8_lossy(bytes))));
