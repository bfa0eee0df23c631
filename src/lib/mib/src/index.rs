//! The index that translates between OIDs and names.

use crate::builtin;
use crate::linker::Linker;
use crate::parser::{Kind, Labels, Module, parse_file};
use std::collections::hash_map::Entry as MapEntry;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

/// Bounds the memory of the index. Real files of the maximum total size define about a third as many.
const MAX_DEFINITIONS: usize = 250_000;
/// SNMP's limit for the length of an OID.
const MAX_ARCS: usize = 128;
/// Branches above `enterprises` and `mib-2` say nothing about the OIDs below them.
const MIN_PREFIX_ARCS: usize = 6;
/// Maximum number of examples in a message.
const MAX_EXAMPLES: usize = 5;
const MAX_PROBLEMS_PER_FILE: usize = 10;
const MAX_MISSING_IMPORTS: usize = 50;

/// What one file contributes to the index.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FileSummary {
    /// Name of the file.
    pub file: String,
    /// Names of its modules.
    pub modules: Vec<String>,
    /// Number of objects (`OBJECT-TYPE`) that have an OID.
    pub objects: u32,
    /// Number of notifications and traps that have an OID.
    pub notifications: u32,
    /// Imported modules that are neither built in nor in any file.
    pub missing_imports: Vec<String>,
    /// What could not be used, and why.
    pub problems: Vec<String>,
}

#[derive(Debug)]
struct Entry {
    module: Arc<str>,
    name: String,
    oid: Arc<[u32]>,
    kind: Kind,
    is_builtin: bool,
    labels: Option<Labels>,
    description: String,
}

/// Translates between OIDs and names. Uploaded files never change what a built-in name means.
#[derive(Debug, Default)]
pub struct MibIndex {
    entries: Vec<Entry>,
    by_oid: HashMap<Arc<[u32]>, usize>,
    /// Built-in entries come first.
    by_name: HashMap<String, Vec<usize>>,
    builtin_modules: HashSet<Arc<str>>,
    files: Vec<FileSummary>,
}

/// Returns whether `text` is meant as a name, such as `sysUpTime.0`, rather than as a numeric OID.
pub fn is_name(text: &str) -> bool {
    text.trim().trim_start_matches('.').starts_with(|first: char| first.is_ascii_alphabetic())
}

fn parse_arcs(text: &str) -> Option<Vec<u32>> {
    let arc = |arc: &str| arc.parse().ok().filter(|_| !arc.starts_with('+'));
    text.split('.')
        .take(MAX_ARCS + 1)
        .map(arc)
        .collect::<Option<Vec<u32>>>()
        .filter(|arcs| arcs.len() <= MAX_ARCS)
}

fn dotted<'a>(arcs: impl IntoIterator<Item = &'a u32>) -> String {
    arcs.into_iter().map(u32::to_string).collect::<Vec<_>>().join(".")
}

/// Lists the first few items.
fn examples<T: ToString>(items: impl IntoIterator<Item = T>) -> String {
    let mut items = items.into_iter();
    let mut texts: Vec<String> = items.by_ref().take(MAX_EXAMPLES).map(|item| item.to_string()).collect();
    texts.extend(items.next().map(|_| "…".to_owned()));
    texts.join(", ")
}

/// Appends the modules of all usable files, and returns the index of each one's file.
fn read_files(
    files: &[(String, Vec<u8>)],
    modules: &mut Vec<Module>,
    summaries: &mut Vec<FileSummary>,
) -> Vec<usize> {
    let (mut owners, mut file_of_module, mut definition_count) = (Vec::new(), HashMap::new(), 0);
    for (index, (file, content)) in files.iter().enumerate() {
        let mut summary = FileSummary { file: file.clone(), ..FileSummary::default() };
        let parsed = parse_file(content).unwrap_or_else(|why| {
            summary.problems.push(format!("The file is not used: {why}."));
            Vec::new()
        });
        for module in parsed {
            let name = module.name.clone();
            summary.modules.push(name.to_string());
            let size = module.definitions.len() + module.types.len() + module.imports.len();
            if let Some(other) = file_of_module.get(&name) {
                summary.problems.push(format!(
                    "{name} is not used, because {other} also defines it. Delete one of them."
                ));
            } else if definition_count + size > MAX_DEFINITIONS {
                summary.problems.push(format!(
                    "{name} is not used, because all files together may define {MAX_DEFINITIONS} names. Delete files \
                     that you do not need."
                ));
            } else {
                definition_count += size;
                file_of_module.insert(name, file);
                modules.push(module);
                owners.push(index);
            }
        }
        summaries.push(summary);
    }
    owners
}

impl FileSummary {
    /// Records what a module of this file lacks. `unresolved` are its names without an OID.
    fn add_problems(&mut self, module: &Module, linker: &Linker, unresolved: &[&str]) {
        let missing: BTreeSet<&str> =
            module.imports.values().map(|name| &**name).filter(|name| !linker.has_module(name)).collect();
        if !unresolved.is_empty() {
            let advice = match missing.is_empty() {
                true => {
                    "Their parents are undefined, circular or nested too deeply; check the files of its imports."
                }
                false => "Upload the missing imports.",
            };
            self.problems.push(format!(
                "{} has names without an OID ({}). {advice}",
                module.name,
                examples(unresolved)
            ));
        }
        if !module.unreadable_lines.is_empty() {
            let lines = examples(&module.unreadable_lines);
            self.problems.push(format!(
                "{} has malformed definitions, which are skipped (line {lines}).",
                module.name
            ));
        }
        for name in missing {
            if self.missing_imports.len() < MAX_MISSING_IMPORTS
                && !self.missing_imports.iter().any(|one| one == name)
            {
                self.missing_imports.push(name.to_owned());
            }
        }
    }
}

impl MibIndex {
    /// Returns an index of the built-in standard names.
    pub fn builtin() -> MibIndex {
        MibIndex::build(&[])
    }

    /// Builds an index of the built-in names and of files, given as name and content. What cannot be used is left out
    /// and reported by [`MibIndex::files`]. Large inputs take seconds, so do not call this on an async runtime.
    pub fn build(files: &[(String, Vec<u8>)]) -> MibIndex {
        let mut modules = builtin::modules();
        let builtin_count = modules.len();
        let builtin_modules = modules.iter().map(|module| module.name.clone()).collect();
        let mut index = MibIndex { builtin_modules, ..MibIndex::default() };
        let owners = read_files(files, &mut modules, &mut index.files);
        let mut linker = Linker::new(&modules, builtin_count);
        for (number, module) in modules.iter().enumerate() {
            let owner = number.checked_sub(builtin_count).map(|uploaded| owners[uploaded]);
            let (first_entry, mut unresolved) = (index.entries.len(), Vec::new());
            for (position, definition) in module.definitions.iter().enumerate() {
                match linker.oid((number, position)) {
                    None => unresolved.push(definition.name.as_str()),
                    Some(oid) => index.insert(Entry {
                        module: module.name.clone(),
                        name: definition.name.clone(),
                        oid,
                        kind: definition.kind,
                        is_builtin: owner.is_none(),
                        labels: linker.labels((number, position)),
                        description: definition.description.clone(),
                    }),
                }
            }
            if let Some(owner) = owner {
                let count = |kind| {
                    index.entries[first_entry..].iter().filter(|entry| entry.kind == kind).count() as u32
                };
                let summary = &mut index.files[owner];
                summary.objects += count(Kind::Object);
                summary.notifications += count(Kind::Notification);
                summary.add_problems(module, &linker, &unresolved);
            }
        }
        for summary in &mut index.files {
            summary.problems.truncate(MAX_PROBLEMS_PER_FILE);
        }
        index
    }

    fn insert(&mut self, entry: Entry) {
        let number = self.entries.len();
        match self.by_oid.entry(entry.oid.clone()) {
            MapEntry::Vacant(vacant) => {
                vacant.insert(number);
            }
            MapEntry::Occupied(mut occupied) => {
                let first = &mut self.entries[*occupied.get()];
                if first.name == entry.name {
                    // The file of a standard module adds descriptions, and may have newer labels.
                    if first.description.is_empty() || first.module == entry.module {
                        first.description.clone_from(&entry.description);
                    }
                    if entry.labels.is_some() && (first.labels.is_none() || first.module == entry.module) {
                        first.labels.clone_from(&entry.labels);
                    }
                } else if !first.is_builtin && first.kind == Kind::Node && entry.kind != Kind::Node {
                    occupied.insert(number);
                }
            }
        }
        self.by_name.entry(entry.name.clone()).or_default().push(number);
        self.entries.push(entry);
    }

    /// Returns what each file contributes, in the order in which they were given.
    pub fn files(&self) -> &[FileSummary] {
        &self.files
    }

    /// Returns the entry for the longest known prefix of an OID, and the arcs after that prefix.
    fn find(&self, oid: &str) -> Option<(&Entry, Vec<u32>)> {
        let mut arcs = parse_arcs(oid.trim().trim_start_matches('.'))?;
        let mut lengths = (MIN_PREFIX_ARCS.min(arcs.len())..=arcs.len()).rev();
        let entry = &self.entries[*lengths.find_map(|length| self.by_oid.get(&arcs[..length]))?];
        Some((entry, arcs.split_off(entry.oid.len())))
    }

    /// Returns the entry that an OID names, or the object that it is an instance of.
    fn find_definition(&self, oid: &str) -> Option<&Entry> {
        self.find(oid)
            .filter(|(entry, suffix)| suffix.is_empty() || entry.kind == Kind::Object)
            .map(|(entry, _)| entry)
    }

    /// Returns the name of an OID, such as `IF-MIB::ifDescr.3`, or `SNMPv2-SMI::enterprises.9.1` if only an ancestor
    /// has a name.
    pub fn name_of(&self, oid: &str) -> Option<String> {
        let (entry, suffix) = self.find(oid)?;
        let separator = if suffix.is_empty() { "" } else { "." };
        Some(format!("{}::{}{separator}{}", entry.module, entry.name, dotted(&suffix)))
    }

    /// Returns the label of an enumerated value of an object or its instance, such as `down` for 2.
    pub fn enum_label(&self, oid: &str, value: i64) -> Option<&str> {
        self.enum_labels(oid).iter().find(|(number, _)| *number == value).map(|(_, label)| label.as_str())
    }

    /// Returns all enumerated values of an object or its instance, with their labels.
    pub fn enum_labels(&self, oid: &str) -> &[(i64, String)] {
        self.find_definition(oid).and_then(|entry| entry.labels.as_deref()).unwrap_or_default()
    }

    /// Returns the description of an OID, or of the object that it is an instance of. Built-in names have none.
    pub fn description_of(&self, oid: &str) -> Option<&str> {
        self.find_definition(oid).map(|entry| entry.description.as_str()).filter(|text| !text.is_empty())
    }

    /// Converts `[MODULE::]name[.INDEX]` to a numeric OID. A numeric OID is returned without its leading dot.
    ///
    /// # Errors
    /// If the name is malformed, unknown or ambiguous. The text says what to do.
    pub fn resolve(&self, name: &str) -> Result<String, String> {
        let text = name.trim().trim_start_matches('.');
        let malformed = || {
            format!(
                "{name:?} is not an OID; write a number such as 1.3.6.1.2.1.1.3.0, or a name such as sysUpTime.0"
            )
        };
        if !is_name(text) {
            return parse_arcs(text).map(|arcs| dotted(&arcs)).ok_or_else(malformed);
        }
        let (module, rest) =
            text.split_once("::").map_or((None, text), |(module, rest)| (Some(module), rest));
        let (label, suffix) = match rest.split_once('.') {
            Some((label, suffix)) => (label, parse_arcs(suffix).ok_or_else(malformed)?),
            None => (rest, Vec::new()),
        };
        let oid = &self.find_name(module, label)?.oid;
        if oid.len() + suffix.len() > MAX_ARCS {
            return Err(malformed());
        }
        Ok(dotted(oid.iter().chain(&suffix)))
    }

    fn find_name(&self, module: Option<&str>, name: &str) -> Result<&Entry, String> {
        let all = self.by_name.get(name).into_iter().flatten().map(|number| &self.entries[*number]);
        // Standard names have moved between modules: RFC1213-MIB::ifDescr is IF-MIB::ifDescr.
        let is_match = |entry: &&Entry| {
            module.is_none_or(|module| {
                *entry.module == *module || entry.is_builtin && self.builtin_modules.contains(module)
            })
        };
        let matches: Vec<&Entry> = all.filter(is_match).collect();
        let qualified = |entry: &Entry| format!("{}::{}", entry.module, entry.name);
        match matches.first() {
            Some(first) if first.is_builtin || matches.iter().all(|entry| entry.oid == first.oid) => {
                Ok(first)
            }
            Some(_) => Err(format!(
                "the OID name {name} has several meanings; write one of {}",
                examples(matches.iter().map(|entry| qualified(entry)))
            )),
            None => {
                let entered = module.map_or_else(|| name.to_owned(), |module| format!("{module}::{name}"));
                Err(match self.entries.iter().find(|entry| entry.name.eq_ignore_ascii_case(name)) {
                    Some(similar) => {
                        format!("unknown OID name {entered:?}; did you mean {}?", qualified(similar))
                    }
                    None => format!(
                        "unknown OID name {entered:?}; upload the MIB file that defines it and the files that it imports \
                         (Setup > SNMP > MIB files, or elpis mib add), or write the numeric OID"
                    ),
                })
            }
        }
    }
}
