//! The standard names that need no MIB file. The head of `builtin.txt` describes its format.

use crate::parser::{Definition, Kind, Module, Syntax};

const TABLE: &str = include_str!("builtin.txt");

pub(crate) fn modules() -> Vec<Module> {
    let mut modules: Vec<Module> = Vec::new();
    for line in TABLE.lines().filter(|line| !line.starts_with('#')) {
        let words: Vec<&str> = line.split_whitespace().collect();
        match (&words[..], modules.last_mut()) {
            (["module", name], _) => modules.push(Module { name: (*name).into(), ..Module::default() }),
            (["type", name, labels @ ..], Some(module)) => {
                module.types.insert((*name).to_owned(), parse_syntax(labels));
            }
            ([kind, name, oid, syntax @ ..], Some(module)) => module.definitions.push(Definition {
                name: (*name).to_owned(),
                kind: match *kind {
                    "object" => Kind::Object,
                    "trap" => Kind::Notification,
                    _ => Kind::Node,
                },
                parent: None,
                arcs: oid.split('.').filter_map(|arc| arc.parse().ok()).collect(),
                syntax: parse_syntax(syntax),
                description: String::new(),
            }),
            _ => {}
        }
    }
    modules
}

fn parse_syntax(words: &[&str]) -> Syntax {
    let label = |word: &&str| {
        word.split_once('=').and_then(|(value, label)| Some((value.parse().ok()?, label.to_owned())))
    };
    match words {
        [] => Syntax::Other,
        [name] if !name.contains('=') => Syntax::Named((*name).to_owned()),
        _ => Syntax::Enumeration(words.iter().filter_map(label).collect()),
    }
}
