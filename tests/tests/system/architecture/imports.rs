//! Checks that the top-level modules of a crate import each other without cycles. Cargo does that between crates.

use super::rust_files;
use crate::support::root;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The modules that each module uses.
type Graph = BTreeMap<String, BTreeSet<String>>;

fn is_separator(c: char) -> bool {
    !c.is_alphanumeric() && c != '_'
}

/// Returns the first name of each path in the path or use tree with which `text` starts.
fn first_names(text: &str) -> Vec<&str> {
    let name_at = |at: usize| text[at..].trim_start().split(is_separator).next().unwrap();
    if !text.starts_with('{') {
        return vec![name_at(0)];
    }
    let (mut names, mut depth) = (Vec::new(), 0);
    for (at, c) in text.char_indices() {
        depth += i32::from(c == '{') - i32::from(c == '}');
        match (depth, c) {
            (0, _) => break,
            (1, '{' | ',') => names.push(name_at(at + 1)),
            _ => {}
        }
    }
    names
}

/// Returns a file without its comment lines and tests.
fn code(path: &Path) -> String {
    let text = std::fs::read_to_string(path).unwrap();
    let lines = text.lines().take_while(|line| *line != "mod tests {");
    lines.filter(|line| !line.trim_start().starts_with("//")).collect::<Vec<_>>().join("\n")
}

fn graph(source: &Path) -> Graph {
    // The module behind each name that the crate root exports.
    let (lib, mut exports) = (code(&source.join("lib.rs")), BTreeMap::new());
    for tree in lib.split("pub use ").skip(1).map(|rest| rest.split(';').next().unwrap()) {
        let names =
            tree.split(',').filter_map(|path| path.split(is_separator).rfind(|name| !name.is_empty()));
        exports.extend(names.map(|name| (name, first_names(tree)[0])));
    }
    let mut graph = Graph::new();
    for path in rust_files(source) {
        let relative = path.strip_prefix(source).unwrap().with_extension("");
        let (module, text) = (relative.iter().next().unwrap().to_str().unwrap(), code(&path));
        let used = graph.entry(module.to_owned()).or_default();
        for prefix in ["crate::".to_owned(), "super::".repeat(relative.iter().count())] {
            let names = text.split(&prefix).skip(1).flat_map(first_names);
            used.extend(names.map(|name| exports.get(name).copied().unwrap_or(name).to_owned()));
        }
        used.remove(module);
    }
    graph
}

/// Removes the modules that neither are in a cycle nor connect two.
fn cycles(mut graph: Graph) -> Graph {
    loop {
        let before = graph.clone();
        graph.retain(|module, used| {
            used.retain(|other| before.contains_key(other));
            !used.is_empty() && before.values().any(|others| others.contains(module))
        });
        if graph == before {
            return graph;
        }
    }
}

#[test]
fn console_features_have_no_import_cycles() {
    for area in ["admin", "collection", "monitoring", "reporting", "remote"] {
        let graph = graph(&root().join("src/console").join(area).join("src"));
        assert!(graph.values().flatten().any(|used| graph.contains_key(used)), "no imports found in {area}");
        assert_eq!(cycles(graph), Graph::new(), "in {area}; move the shared code, or use View::may_open");
    }
}

#[test]
fn the_stores_areas_use_only_earlier_ones() {
    const AREAS: [&str; 10] = [
        "db",
        "admin",
        "monitoring",
        "collection",
        "reporting",
        "remote",
        "ingest",
        "config",
        "pandora",
        "recovery",
    ];
    let graph = graph(&root().join("src/store/src"));
    let others: Vec<_> = graph.keys().filter(|module| !AREAS.contains(&module.as_str())).collect();
    assert_eq!(others, ["lib", "registry", "testdb"]);
    for (index, area) in AREAS.iter().enumerate() {
        let later: Vec<_> = AREAS[index..].iter().filter(|other| graph[*area].contains(**other)).collect();
        assert!(later.is_empty(), "{area} uses {later:?}; move the shared code, or use a Cascade");
    }
}

#[test]
fn finds_a_cycle_through_groups_exports_and_super() {
    let source = tempfile::tempdir().unwrap();
    for (name, text) in [
        ("lib", "pub use c::inner::{Other, Thing};"),
        ("a", "use crate::{d::{x, e}, b::y};"),
        ("b", "fn f(_: crate::Thing) {}"),
        ("c", "use super::a;"),
        ("d", "// crate::a"),
        ("e", "use crate::a;"),
    ] {
        std::fs::write(source.path().join(format!("{name}.rs")), text).unwrap();
    }
    assert_eq!(cycles(graph(source.path())).keys().collect::<Vec<_>>(), ["a", "b", "c"]);
}

/// A link to a route that does not exist would be hidden from everybody.
#[test]
fn routes_that_links_look_up_exist() {
    let all: String = rust_files(&root().join("src/console")).iter().map(|path| code(path)).collect();
    let calls = all.split(".may_open(\"").skip(1).chain(all.split(".may_open_in(\"").skip(1));
    let routes: Vec<&str> = calls.map(|rest| rest.split('"').next().unwrap()).collect();
    assert!(!routes.is_empty());
    for route in routes {
        assert!(all.contains(&format!("page!(\"{route}\",")), "{route}");
    }
}
