//! Sorts the lines of the main file and its includes into global tokens and module blocks.

use std::collections::{BTreeMap, BTreeSet};

use crate::block::{Block, ModuleBuilder};
use crate::diagnostic::Diagnostics;
use crate::globals::Globals;
use crate::lines::{Line, LineReader};
use crate::macros::Macros;
use crate::{Config, Module, Source, delivery, identity, runtime, tokens};

const MAX_INCLUDES: usize = 64;
const MAX_INCLUDED_FILES: usize = 1000;
const MAX_MODULES: usize = 2000;
const MAX_COLLECTIONS: usize = 64;

/// Expands the argument of an `include` token to the path and text of each matching file.
pub type ReadIncludes<'a> = dyn FnMut(&str) -> Result<Vec<(String, String)>, String> + 'a;

/// The [`Diagnostic::file`](crate::Diagnostic::file) of problems in a remote configuration.
pub const REMOTE_FILE: &str = "remote configuration";

/// Parses a configuration file.
pub fn parse(text: &str, read_includes: &mut ReadIncludes<'_>) -> Config {
    parse_with_remote(text, "", read_includes)
}

/// Parses a remote configuration alone, as for an agent whose own file is empty. Its diagnostics name no file.
pub fn parse_remote(remote: &str) -> Config {
    let mut config = parse_with_remote("", remote, &mut |_| Ok(Vec::new()));
    config.diagnostics.iter_mut().for_each(|diagnostic| diagnostic.file = None);
    config
}

/// Parses a configuration file and adds a remote configuration, whose tokens and modules replace those of the same
/// name. Tokens that only the file can set, such as the servers and the user, are ignored with a warning.
pub fn parse_with_remote(text: &str, remote: &str, read_includes: &mut ReadIncludes<'_>) -> Config {
    let mut diagnostics = Diagnostics::default();
    let mut reader = LineReader::default();
    let main_lines = reader.read(None, text, &mut diagnostics);
    let included = read_included_files(&main_lines, read_includes, &mut diagnostics);

    let mut sections = Sections::default();
    for (path, text) in &included {
        let lines = reader.read(Some(path), text, &mut diagnostics);
        sections.add_file(&lines, &mut diagnostics);
    }
    sections.add_file(&main_lines, &mut diagnostics);
    // A module that is added in the console must not turn off the default modules or change the interval.
    let has_modules = sections.has_modules;
    sections.add_file(&reader.read(Some(REMOTE_FILE), remote, &mut diagnostics), &mut diagnostics);
    let remote_tokens: BTreeSet<_> =
        sections.globals.iter().filter(|line| is_remote(line)).map(|line| line.token).collect();
    sections.globals.retain(|line| is_remote(line) || !remote_tokens.contains(line.token));

    let mut globals = Globals::collect(&sections.globals, &mut diagnostics);
    let identity = identity::read(&mut globals);
    let delivery = delivery::read(&mut globals);
    let runtime = runtime::read(&mut globals, has_modules, sections.collections);
    let builder = ModuleBuilder::new(sections.macros, runtime.interval);
    let (modules, remote_modules) = build_modules(&sections.blocks, builder, &mut diagnostics);
    Config { identity, delivery, runtime, modules, remote_modules, diagnostics: diagnostics.finish() }
}

fn is_remote(line: &Line<'_>) -> bool {
    line.file == Some(REMOTE_FILE)
}

fn read_included_files(
    lines: &[Line<'_>],
    read_includes: &mut ReadIncludes<'_>,
    diagnostics: &mut Diagnostics,
) -> Vec<(String, String)> {
    let mut files: Vec<(String, String)> = Vec::new();
    for (index, line) in lines.iter().filter(|line| line.token == "include").enumerate() {
        let result = match line.value {
            "" => Err("expected a path".to_owned()),
            _ if index >= MAX_INCLUDES => Err(format!("there are more than {MAX_INCLUDES}; use a wildcard")),
            pattern => read_includes(pattern),
        };
        match result {
            Err(reason) => diagnostics.error(line, format!("`include` is ignored: {reason}")),
            Ok(found) if found.is_empty() && !line.value.contains(['*', '?', '[']) => {
                diagnostics
                    .warning(line, "the included file does not exist; correct the path or remove the line");
            }
            Ok(found) if files.len() + found.len() > MAX_INCLUDED_FILES => {
                let message = format!(
                    "`include` is ignored: more than {MAX_INCLUDED_FILES} files are included; merge some"
                );
                diagnostics.error(line, message);
            }
            Ok(found) => {
                for (path, text) in found {
                    if files.iter().any(|(earlier, _)| *earlier == path) {
                        diagnostics
                            .warning(line, format!("{path} is already included and is read only once"));
                    } else {
                        files.push((path, text));
                    }
                }
            }
        }
    }
    files
}

#[derive(Default)]
struct Sections<'a> {
    globals: Vec<Line<'a>>,
    macros: Macros<'a>,
    collections: Vec<String>,
    blocks: Vec<Block<'a>>,
    /// Counts disabled and invalid modules too, so that a typo cannot turn on the default modules.
    has_modules: bool,
}

impl<'a> Sections<'a> {
    fn add_file(&mut self, lines: &[Line<'a>], diagnostics: &mut Diagnostics) {
        const UNTERMINATED: &str = "the module is skipped: this `module_begin` has no `module_end`; add one";
        let mut open: Option<Block<'a>> = None;
        for line in lines {
            self.has_modules |= line.token.starts_with("module_");
            match (line.token, &mut open) {
                ("module_begin", _) => {
                    if let Some(block) = open.replace(Block { start: *line, lines: Vec::new() }) {
                        diagnostics.error(&block.start, UNTERMINATED);
                    }
                }
                ("module_end", Some(_)) => self.blocks.extend(open.take()),
                (token, Some(block)) if token.starts_with("module_") => block.lines.push(*line),
                ("module_plugin", None) => self.blocks.push(Block { start: *line, lines: vec![*line] }),
                (token, None) if token == "module_end" || tokens::is_module_token(token) => {
                    let message =
                        format!("`{}` is outside a module block; add `module_begin` above it", line.name());
                    diagnostics.error(line, message);
                }
                _ => self.add_global(line, diagnostics),
            }
        }
        if let Some(block) = open {
            diagnostics.error(&block.start, UNTERMINATED);
        }
    }

    fn add_global(&mut self, line: &Line<'a>, diagnostics: &mut Diagnostics) {
        if line.token == "file_collection" {
            self.add_collection(line, diagnostics);
        } else if is_remote(line) && tokens::is_local_only(line.token) {
            let message = format!(
                "`{}` is ignored: only the agent's own file can set it; remove the line",
                line.name()
            );
            diagnostics.warning(line, message);
        } else if line.file.is_some() && !is_remote(line) {
            let message = "the line is ignored: an included file can hold only modules, plugins and \
                           `file_collection`; move other tokens to the main file";
            diagnostics.warning(line, message);
        } else if let Some(name) = line.token.strip_prefix("macro") {
            if let Err(reason) = self.macros.define(name, *line, diagnostics) {
                diagnostics.error(line, format!("the macro is ignored: {reason}"));
            }
        } else if line.token != "include" {
            self.globals.push(*line);
        }
    }

    fn add_collection(&mut self, line: &Line<'_>, diagnostics: &mut Diagnostics) {
        let name = line.value;
        if !(1..=255).contains(&name.len())
            || name == "."
            || name.contains("..")
            || name.contains(['/', '\\', ':', ';'])
        {
            let message =
                "`file_collection` is ignored: expected a directory name without `/`, `\\`, `:`, `;` or `..`";
            diagnostics.error(line, message);
        } else if self.collections.len() == MAX_COLLECTIONS {
            diagnostics.error(
                line,
                format!("`file_collection` is ignored: there are more than {MAX_COLLECTIONS}; merge some"),
            );
        } else if !self.collections.iter().any(|known| known == name) {
            if !is_remote(line) {
                let message = format!(
                    "in a local file, `file_collection` downloads nothing and only adds collections/{name} to PATH; \
                     copy the files there, or move the line to the remote configuration"
                );
                diagnostics.warning(line, message);
            }
            self.collections.push(name.to_owned());
        }
    }
}

/// Returns the modules, and the positions of the remote ones.
fn build_modules<'a>(
    blocks: &[Block<'a>],
    mut builder: ModuleBuilder<'a>,
    diagnostics: &mut Diagnostics,
) -> (Vec<Module>, Vec<usize>) {
    let (mut modules, mut remote_modules) = (Vec::<Module>::new(), Vec::new());
    let mut definitions: BTreeMap<String, (Line<'a>, usize)> = BTreeMap::new();
    for block in blocks {
        let Some(module) = builder.build(block, diagnostics) else { continue };
        if modules.len() == MAX_MODULES {
            let message = format!(
                "this module and all later ones are skipped: the limit is {MAX_MODULES}; remove some"
            );
            diagnostics.error(&block.start, message);
            break;
        }
        let key = module.name.to_lowercase();
        if let Some((first, index)) = definitions.get_mut(&key) {
            if is_remote(&block.start) && !is_remote(first) {
                (*first, modules[*index]) = (block.start, module);
                remote_modules.push(*index);
                continue;
            }
            let file = first.file.map(|file| format!(" of {file}")).unwrap_or_default();
            let message = format!(
                "module \"{}\" is skipped: the module at line {}{file} has the same name; rename one of them",
                module.name, first.number
            );
            diagnostics.error(&block.start, message);
            continue;
        }
        // A plugin without a name is identified by its command. It must not run twice, as it may keep a position in a file.
        let is_same_plugin = |index: &usize| {
            let local = &modules[*index];
            matches!(module.source, Source::Plugin(_))
                && local.source == module.source
                && (key.is_empty() || local.name.is_empty())
                && !remote_modules.contains(index)
        };
        let replaced = if is_remote(&block.start) { (0..modules.len()).find(is_same_plugin) } else { None };
        let index = replaced.unwrap_or(modules.len());
        match modules.get_mut(index) {
            Some(local) => {
                definitions.remove(&local.name.to_lowercase());
                *local = module;
            }
            None => modules.push(module),
        }
        if !key.is_empty() {
            definitions.insert(key, (block.start, index));
        }
        remote_modules.extend(is_remote(&block.start).then_some(index));
    }
    name_plugins(&mut modules, definitions.into_keys().collect());
    (modules, remote_modules)
}

/// Names each unnamed plugin after its program. Arguments and variable assignments may hold passwords.
fn name_plugins(modules: &mut [Module], mut taken: BTreeSet<String>) {
    let mut last_numbers = BTreeMap::new();
    for module in modules.iter_mut().filter(|module| module.name.is_empty()) {
        let Source::Plugin(command) = &module.source else { continue };
        let quoted = command.strip_prefix('"').and_then(|rest| Some(rest.split_once('"')?.0));
        let program = quoted.or(command.split_whitespace().next()).filter(|word| !word.contains('='));
        let program = program.unwrap_or_default().rsplit(['/', '\\']).next().unwrap_or_default();
        let program = program.trim_matches(['"', '\'']);
        let program = if program.is_empty() { "plugin".to_owned() } else { format!("{program:.64}") };
        module.name.clone_from(&program);
        let number = last_numbers.entry(program.to_lowercase()).or_insert(1);
        while !taken.insert(module.name.to_lowercase()) {
            *number += 1;
            module.name = format!("{program} ({number})");
        }
    }
}
