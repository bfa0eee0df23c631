//! Parsing, substitution, table rows and device matching.

use super::{SWITCH, values, walk};
use elpis_templates::{DeviceFacts, Host, TableRow, Template};

const HOST: Host<'_> = Host { name: "sw-1", address: "10.0.0.1" };

fn parse(body: &str) -> Result<Template, String> {
    Template::parse(&format!("name: T\n{body}"))
}

#[test]
fn invalid_documents_are_refused_with_the_reason() {
    let table = |rest: &str| format!("tables: [{{name: t, name_column: 1.3.6, {rest}}}]");
    for (body, part) in [
        ("colour: red", "unknown field"),
        ("checks: [{check: ping a}]", "missing field `name`"),
        ("checks: [{name: a}]", "check a: `check` is missing"),
        ("checks: [{name: a, check: ping a, colour: red}]", "unknown setting \"colour\""),
        ("checks: [{name: a, check: ping a, critical: 90}]", "critical: \"90\" is ambiguous"),
        ("checks: [{name: a, check: ping a}, {name: A, check: ping b}]", "two checks or tables"),
        ("checks: [{name: a, check: 'ping {{host}}'}]", "{{host}} is not available"),
        ("checks: [{name: a, check: ping a, where: {x: 1}}]", "only the checks of a table"),
        ("checks: [{name: a, check: snmp a 1.3.6 hush}]", "cannot contain a secret"),
        (
            "checks: [{name: a, check: 'snmp a 1.3.6 $\"{credential:x}\"'}]",
            "only a variable of the type credential",
        ),
        ("checks: [{name: a, check: tcp {{address}}:80}]", "put quotes around"),
        ("modules: [{name: a, port: 1}]", "does not apply"),
        ("modules: [{name: a, tags: +db}]", "without + or -"),
        ("variables: [{name: address}]", "built-in placeholder"),
        ("variables: [{name: n, type: number, default: many}]", "enter a number"),
        ("variables: [{name: n, type: NUMBER, default: many}]", "enter a number"),
        ("variables: [{name: n, type: integer}]", "write text, number or credential"),
        ("description:\u{a0}hush", "line 2 has a no-break"),
        ("description\u{202f}: a", "(U+202F)"),
        ("checks:\n\u{a0} - {name: a, check: ping a}", "line 3 has a no-break"),
        ("variables: [{name: snmp_community}]", "must be credential"),
        ("match: {sys_descr: '('}", "match: sys_descr"),
        ("match: [{oids: [ifName]}]", "not a numeric OID"),
        ("rules: [{name: r, when: critical}]", "`notify` is missing"),
        ("rules: [{name: r, notify: a, group: b}]", "the policy selects the agents"),
        (&table("checks: [{name: a, check: snmp a 1.3.7}]"), "must contain {{row}}"),
        (&table("name_pattern: '(', checks: []"), "name_pattern"),
        (&table("where: {type: 6}, checks: []"), "add it under `columns`"),
        (&table("where: {row: above all}, checks: []"), "not a number"),
        (&"#".repeat(70_000), "the maximum is 65536"),
    ] {
        let error = parse(body).unwrap_err();
        assert!(error.contains(part) && !error.contains("hush"), "{part}: {error}");
    }
    for text in ["", " \n", "---\n# To do\n"] {
        assert!(Template::parse(text).unwrap_err().starts_with("the template is empty"));
    }
}

#[test]
fn a_check_with_a_fixed_name_is_only_for_scalar_objects() {
    let template =
        parse("tables: [{name: t, columns: {a: 1.3.7}, checks: [{name: A, check: snmp a 1.3.7}]}]").unwrap();
    let expand = |index: &str| {
        let row = TableRow { name: index.to_owned(), index: index.to_owned(), ..TableRow::default() };
        template.expand_table(&template.tables[0], &[row], HOST, &values(&[]))
    };
    assert_eq!(expand("0").unwrap()[0].module.check.as_ref().unwrap().oid, "1.3.7.0");
    assert!(expand("1").unwrap_err().contains("must contain {{row}}"));
}

#[test]
fn values_stay_text_and_credentials_come_only_from_their_variables() {
    let template = parse(
        r#"
variables: [{name: text, default: on}, {name: port, default: 25}, {name: login, type: credential, default: ""}]
checks:
  - {name: Mail, check: "tcp {{address}}:{{ port }}", expect: "{{text}}", send: "{{login.user}}{{login}}", custom_id: 1.10}
"#,
    )
    .unwrap();
    let expand = |address, list: &[(&str, &str)]| {
        template
            .expand(Host { name: "mx", address }, &values(list))
            .map(|mut checks| checks.remove(0).settings)
    };
    let settings = expand("::1", &[("login", "mail")]).unwrap();
    assert_eq!([&settings["target"], &settings["expect"], &settings["custom_id"]], ["::1", "on", "1.10"]);
    assert_eq!(settings["send"], "${credential:mail:user}${credential:mail}");
    let settings = expand("", &[("text", "a\" send {{port}}")]).unwrap();
    assert_eq!([&settings["target"], &settings["expect"]], ["mx", "a\" send {{port}}"]);
    for (address, name, value, part) in [
        ("a", "port", "25 send x", "a space or a quote"),
        ("a", "text", "a\nb", "single line"),
        ("a", "text", "${credential:x}", "type credential"),
        ("a", "login", "pass word", "name of a credential"),
        ("a/b", "text", "", "not a host name"),
    ] {
        let error = expand(address, &[(name, value)]).unwrap_err();
        assert!(error.contains(part), "{part}: {error}");
    }
    assert!(
        template.check_values(&values(&[("snmp_port", "1")])).unwrap_err().contains("has text, port, login")
    );
    for original in [template, Template::parse(r#"{"name": "J", "description": "d"}"#).unwrap()] {
        let copy = Template::parse(&original.renamed_source("a: #b")).unwrap();
        assert_eq!((copy.name.as_str(), copy.checks), ("a: #b", original.checks));
    }
}

#[test]
fn rows_are_followed_by_name_where_it_is_unique() {
    let template = Template::parse(SWITCH).unwrap();
    let table = &template.tables[0];
    let rows = |counter| {
        let list = [(1, "lo", 1, 0), (2, "a", 1, counter), (3, "b", 1, 0), (4, "B", 1, 0), (5, "c", 2, 0)];
        table.rows(&walk(&list)).unwrap()
    };
    assert_eq!(rows(5), rows(5000), "a running counter is no change");
    let access = [
        ("snmp_version", "3"),
        ("snmp_auth_protocol", "sha"),
        ("snmp_auth_password", "v3"),
        ("snmp_community", "c"),
    ];
    let checks = template.expand_table(table, &rows(5), HOST, &values(&access)).unwrap();
    let setting = |at: usize, name: &str| checks[at].settings.get(name).map_or("", String::as_str);
    let found: Vec<_> =
        (0..checks.len()).map(|at| ["name", "oid", "row"].map(|name| setting(at, name))).collect();
    assert_eq!(found, [["a in", "1.3.9.3", "a"], ["b #3 in", "1.3.9.4.3", ""], ["B #4 in", "1.3.9.4.4", ""]]);
    assert_eq!([setting(0, "snmp_user"), setting(0, "community")], ["${credential:v3:user}", ""]);
    assert!(table.rows(&Default::default()).unwrap_err().contains("was not read"));
}

#[test]
fn a_device_must_meet_all_conditions_of_one_block() {
    let facts = DeviceFacts {
        device_type: "switch".into(),
        open_ports: vec![22],
        snmp: true,
        sys_object_id: ".1.3.6.1.4.1.9.1".into(),
        sys_descr: "Cisco IOS".into(),
        oids: ["1.3.7".to_owned()].into(),
    };
    for (conditions, is_suggested) in [
        ("", false),
        ("{}", true),
        ("{device_types: [router, Switch], ports: [22, 23], snmp: true, oids: [.1.3.7]}", true),
        ("{sys_object_ids: [1.3.6.1.4.1.9], sys_descr: '(?i)cisco'}", true),
        ("{sys_object_ids: [1.3.6.1.4.1.9.12, 1.3.6.1.4.19]}", false),
        ("{ports: [22], oids: [1.3.7, 1.3.8]}", false),
        ("[{snmp: false}, {ports: [22]}]", true),
    ] {
        let template = parse(&format!("match: {conditions}")).unwrap();
        assert_eq!(template.is_suggested_for(&facts), is_suggested, "{conditions}");
    }
}

#[test]
fn small_documents_that_expand_are_refused() {
    let described = |text: &str, copies: usize| {
        let copy = |n| format!("- {{name: c{n}, check: ping a, description: *d}}\n");
        format!(
            "checks:\n- {{name: c, check: ping a, description: &d '{text}'}}\n{}",
            (0..copies).map(copy).collect::<String>()
        )
    };
    let (braces, variable) =
        ("{".repeat(15_000), format!("variables: [{{name: v, default: {}}}]", "x".repeat(1000)));
    assert_eq!(parse(&described(&braces, 60)).unwrap().checks.len(), 61);
    let modules: String = (0..3000).map(|n| format!("name: m{n},")).collect();
    for (body, part) in [
        (described(&braces, 80), "more than 1 MiB of text"),
        (described(&"{{v}}".repeat(10), 200) + &variable, "the placeholders expand to more than 1 MiB"),
        (
            format!("modules: [{modules}]\nrules: [&r {{name: r}}{}]", ",*r".repeat(5000)),
            "the maximum is 500",
        ),
    ] {
        let error = parse(&body).unwrap_err();
        assert!(error.contains(part), "{error}");
    }
}
