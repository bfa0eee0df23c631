//! Follows references between definitions and modules, to find each definition's OID and enumeration labels.

use crate::parser::{Definition, Labels, Module, Syntax};
use std::collections::HashMap;
use std::sync::Arc;

/// Maximum number of arcs in the OID of a definition. The rest of SNMP's 128 is left for table indexes.
const MAX_ARCS: usize = 64;
/// Maximum length of a chain of imports or of type definitions, which ends circular ones.
const MAX_HOPS: usize = 16;

/// Former and misspelled names of standard modules, each with the module that has its definitions.
const SUCCESSORS: [(&str, &str); 17] = [
    ("RFC-1155", "RFC1155-SMI"),
    ("RFC-1213", "RFC1213-MIB"),
    ("RFC1066-MIB", "RFC1213-MIB"),
    ("RFC1156-MIB", "RFC1213-MIB"),
    ("RFC1212", "RFC-1212"),
    ("RFC1213", "RFC1213-MIB"),
    ("RFC1215", "RFC-1215"),
    ("RFC1253-MIB", "OSPF-MIB"),
    ("RFC1271-MIB", "RMON-MIB"),
    ("RFC1286-MIB", "BRIDGE-MIB"),
    ("RFC1315-MIB", "FRAME-RELAY-DTE-MIB"),
    ("RFC1316-MIB", "CHARACTER-MIB"),
    ("RFC1406-MIB", "DS1-MIB"),
    ("RFC1573-MIB", "IF-MIB"),
    ("RFC1757-MIB", "RMON-MIB"),
    ("SNMPv2-SMI-v1", "SNMPv2-SMI"),
    ("SNMPv2-TC-v1", "SNMPv2-TC"),
];

/// The position of a definition: its module's index, and its index in that module.
type Position = (usize, usize);

#[derive(Clone, Debug)]
enum State {
    Unvisited,
    /// Being resolved, or found to have no OID.
    Unresolved,
    Resolved(Arc<[u32]>),
}

#[derive(Debug)]
pub(crate) struct Linker<'a> {
    modules: &'a [Module],
    builtin_count: usize,
    /// An uploaded module takes the place of the built-in one with its name.
    by_name: HashMap<&'a str, usize>,
    definitions: Vec<HashMap<&'a str, usize>>,
    /// The built-in module that defines each name or type.
    builtin_names: HashMap<&'a str, usize>,
    states: Vec<Vec<State>>,
}

impl<'a> Linker<'a> {
    /// The first `builtin_count` modules are the built-in ones.
    pub(crate) fn new(modules: &'a [Module], builtin_count: usize) -> Linker<'a> {
        let names = |module: &'a Module| module.definitions.iter().map(|definition| definition.name.as_str());
        let builtin_names = modules.iter().take(builtin_count).enumerate().flat_map(|(index, module)| {
            names(module).chain(module.types.keys().map(String::as_str)).map(move |name| (name, index))
        });
        Linker {
            modules,
            builtin_count,
            by_name: modules.iter().enumerate().map(|(index, module)| (&*module.name, index)).collect(),
            definitions: modules.iter().map(|module| names(module).zip(0..).collect()).collect(),
            builtin_names: builtin_names.collect(),
            states: modules.iter().map(|module| vec![State::Unvisited; module.definitions.len()]).collect(),
        }
    }

    pub(crate) fn has_module(&self, name: &str) -> bool {
        self.find_module(name).is_some()
    }

    /// Returns the module with this name, or else its successor.
    fn find_module(&self, name: &str) -> Option<usize> {
        let successor = || self.by_name.get(SUCCESSORS.iter().find(|(former, _)| *former == name)?.1);
        self.by_name.get(name).or_else(successor).copied()
    }

    /// Returns the module that defines a name as `module` sees it. Standard names need no correct import. Other names
    /// do, because different vendors use the same ones.
    fn defining_module(&self, mut module: usize, name: &str) -> Option<usize> {
        for _ in 0..MAX_HOPS {
            if self.definitions[module].contains_key(name) || self.modules[module].types.contains_key(name) {
                return Some(module);
            }
            match self.modules[module].imports.get(name) {
                Some(source) if module >= self.builtin_count => module = self.find_module(source)?,
                _ => return self.builtin_names.get(name).copied(),
            }
        }
        None
    }

    fn definition(&self, (module, index): Position) -> &'a Definition {
        &self.modules[module].definitions[index]
    }

    /// Returns a definition's OID, unless an ancestor is missing, circular or too deep.
    pub(crate) fn oid(&mut self, start: Position) -> Option<Arc<[u32]>> {
        let (mut chain, mut position) = (Vec::new(), start);
        let mut oid: Arc<[u32]> = loop {
            match &self.states[position.0][position.1] {
                State::Resolved(oid) => break oid.clone(),
                State::Unresolved => return None,
                State::Unvisited => self.states[position.0][position.1] = State::Unresolved,
            }
            chain.push(position);
            let Some(parent) = &self.definition(position).parent else { break Arc::from([]) };
            let module = self.defining_module(position.0, parent)?;
            position = (module, *self.definitions[module].get(parent.as_str())?);
        };
        for position in chain.into_iter().rev() {
            let arcs = &self.definition(position).arcs;
            if oid.len() + arcs.len() > MAX_ARCS {
                return None;
            }
            oid = oid.iter().chain(arcs).copied().collect();
            self.states[position.0][position.1] = State::Resolved(oid.clone());
        }
        Some(oid)
    }

    /// Returns the labels of a definition's values, if it is an enumeration.
    pub(crate) fn labels(&self, position: Position) -> Option<Labels> {
        let (mut module, mut syntax) = (position.0, &self.definition(position).syntax);
        for _ in 0..MAX_HOPS {
            match syntax {
                Syntax::Enumeration(labels) => return Some(labels.clone()),
                Syntax::Other => return None,
                Syntax::Named(name) => {
                    module = self.defining_module(module, name)?;
                    syntax = self.modules[module].types.get(name)?;
                }
            }
        }
        None
    }
}
