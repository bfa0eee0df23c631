//! Reads the modules of a MIB file (SMIv1 and SMIv2). A definition that cannot be read is reported and skipped.

use crate::decode::decode_text;
use crate::lexer::Token::{Assign, Symbol, Text, Word};
use crate::lexer::{Token, tokenize};
use std::collections::HashMap;
use std::sync::Arc;

const MAX_DESCRIPTION_CHARS: usize = 1000;
const MAX_MODULES_PER_FILE: usize = 1000;

/// The values of an enumeration, with their labels.
pub(crate) type Labels = Arc<[(i64, String)]>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A branch of the tree, an identity or a conformance statement.
    Node,
    Object,
    Notification,
}

/// What is known about the values of an object or a type.
#[derive(Clone, Debug)]
pub(crate) enum Syntax {
    Enumeration(Labels),
    /// The name of a type, which may be an enumeration.
    Named(String),
    Other,
}

/// A name for an OID: `arcs` below `parent`, or below the root.
#[derive(Debug)]
pub(crate) struct Definition {
    pub(crate) name: String,
    pub(crate) kind: Kind,
    pub(crate) parent: Option<String>,
    pub(crate) arcs: Vec<u32>,
    pub(crate) syntax: Syntax,
    pub(crate) description: String,
}

#[derive(Debug, Default)]
pub(crate) struct Module {
    pub(crate) name: Arc<str>,
    /// The module that each imported name comes from.
    pub(crate) imports: HashMap<String, Arc<str>>,
    pub(crate) definitions: Vec<Definition>,
    pub(crate) types: HashMap<String, Syntax>,
    /// The lines of the definitions that could not be read.
    pub(crate) unreadable_lines: Vec<u32>,
}

/// Returns the names of the modules in a MIB file.
///
/// # Errors
/// If it is not a complete MIB file. The text says why.
pub fn module_names(content: &[u8]) -> Result<Vec<String>, String> {
    Ok(parse_file(content)?.iter().map(|module| module.name.to_string()).collect())
}

pub(crate) fn parse_file(content: &[u8]) -> Result<Vec<Module>, String> {
    if content.len() > crate::MAX_FILE_BYTES {
        return Err(format!("it is larger than {} MiB", crate::MAX_FILE_BYTES >> 20));
    }
    if content.starts_with(b"PK\x03\x04") || content.starts_with(b"\x1f\x8b") {
        return Err("it is a compressed archive; unpack it and upload the files in it".to_owned());
    }
    let text = decode_text(content);
    let start = text.trim_start().get(..5).unwrap_or_default();
    if start.eq_ignore_ascii_case("<html") || start.eq_ignore_ascii_case("<!doc") {
        return Err("it is a web page; download the MIB file as plain text".to_owned());
    }
    let file = tokenize(&text)?;
    let (tokens, mut modules, mut at) = (&file.tokens[..], Vec::new(), 0);
    while at < tokens.len() {
        let Some((name, header_length)) = module_header(&tokens[at..]) else {
            at += 1;
            continue;
        };
        if modules.len() == MAX_MODULES_PER_FILE {
            return Err(format!("it has more than {MAX_MODULES_PER_FILE} modules; split it"));
        }
        let (line, body) = (file.lines[at], at + header_length);
        let (module, length) = parse_module(name, &tokens[body..], &file.lines[body..]).ok_or_else(|| {
            format!(
                "module {name} (line {line}) has no END, so the file is truncated or a quotation mark is missing; \
                 download it again"
            )
        })?;
        modules.push(module);
        at = body + length;
    }
    if modules.is_empty() {
        return Err(
            "it is not a MIB file, because it has no line such as NAME DEFINITIONS ::= BEGIN".to_owned()
        );
    }
    Ok(modules)
}

/// Recognizes `NAME [{ OID }] DEFINITIONS [IMPLICIT TAGS] ::= BEGIN`, and returns the name and the token count.
fn module_header<'a>(tokens: &[Token<'a>]) -> Option<(&'a str, usize)> {
    let [Word(name), rest @ ..] = tokens else { return None };
    let rest = match rest {
        [Symbol(b'{'), ..] => &rest[rest.iter().take(64).position(|token| *token == Symbol(b'}'))? + 1..],
        _ => rest,
    };
    match rest {
        [Word("DEFINITIONS"), Assign, Word("BEGIN"), body @ ..]
        | [Word("DEFINITIONS"), Word(_), Word("TAGS"), Assign, Word("BEGIN"), body @ ..] => {
            Some((name, tokens.len() - body.len()))
        }
        _ => None,
    }
}

/// Parses a module's body, and returns the number of tokens up to and including its `END`, if it has one.
fn parse_module(name: &str, tokens: &[Token], lines: &[u32]) -> Option<(Module, usize)> {
    let mut module = Module { name: name.into(), ..Module::default() };
    let mut at = 0;
    loop {
        let rest = &tokens[at..];
        at += match rest {
            [] | [Word("DEFINITIONS"), Assign, ..] => return None,
            [Word("END"), ..] => return Some((module, at + 1)),
            [Word("IMPORTS"), imports @ ..] => 1 + parse_imports(imports, &mut module),
            [Word(_), Word("MACRO"), ..] => rest.iter().position(|token| *token == Word("END"))? + 1,
            _ if starts_definition(rest) => {
                let length = (2..rest.len()).find(|at| ends_definition(&rest[*at..]))?;
                if add_definition(&rest[..length], &mut module).is_none() {
                    module.unreadable_lines.push(lines[at]);
                }
                length
            }
            _ => 1,
        };
    }
}

/// Reads `a, b FROM MODULE ... ;` and returns the number of tokens. The semicolon may be missing.
fn parse_imports(tokens: &[Token], module: &mut Module) -> usize {
    let (mut names, mut at) = (Vec::new(), 0);
    loop {
        match &tokens[at..] {
            [Word("FROM"), Word(source), ..] => {
                let source: Arc<str> = Arc::from(*source);
                module.imports.extend(names.drain(..).map(|name: &str| (name.to_owned(), source.clone())));
                at += 1;
            }
            [] | [Symbol(b';') | Word("END"), ..] => return at,
            // Lists of names may lack commas, so `name OBJECT-TYPE` alone does not start a definition.
            rest @ [_, _, next, ..]
                if starts_definition(rest) && !matches!(next, Symbol(b',') | Word("FROM")) =>
            {
                return at;
            }
            [Word(name), ..] => names.push(*name),
            _ => {}
        }
        at += 1;
    }
}

fn macro_kind(keyword: &str) -> Option<Kind> {
    match keyword {
        "OBJECT-TYPE" => Some(Kind::Object),
        "NOTIFICATION-TYPE" | "TRAP-TYPE" => Some(Kind::Notification),
        "MODULE-IDENTITY" | "OBJECT-IDENTITY" | "OBJECT-GROUP" | "NOTIFICATION-GROUP"
        | "MODULE-COMPLIANCE" | "AGENT-CAPABILITIES" => Some(Kind::Node),
        _ => None,
    }
}

fn starts_definition(tokens: &[Token]) -> bool {
    match tokens {
        [Word(_), Word("OBJECT"), Word("IDENTIFIER"), Assign, ..] => true,
        [Word(_), Word(keyword), ..] => macro_kind(keyword).is_some(),
        [Word(_), Assign, Word(next), ..] => next.starts_with(|first: char| first.is_ascii_alphabetic()),
        [Word(_), Assign, Symbol(b'['), ..] => true,
        _ => false,
    }
}

fn ends_definition(tokens: &[Token]) -> bool {
    matches!(tokens, [Word("END"), ..] | [Word(_), Word("MACRO"), ..] | [Word("DEFINITIONS"), Assign, ..])
        || starts_definition(tokens)
}

/// Returns the tokens after the first `marker`.
fn after<'a, 'b>(tokens: &'a [Token<'b>], marker: Token<'b>) -> Option<&'a [Token<'b>]> {
    Some(&tokens[tokens.iter().position(|token| *token == marker)? + 1..])
}

/// Adds the type or the name that `tokens` define. Returns `None` if they are malformed.
fn add_definition(tokens: &[Token], module: &mut Module) -> Option<()> {
    let syntax_clause = || after(tokens, Word("SYNTAX")).map_or(Syntax::Other, parse_syntax);
    let (name, keyword) = match tokens {
        [Word(name), Assign, rest @ ..] => {
            let is_convention = rest.first() == Some(&Word("TEXTUAL-CONVENTION"));
            module
                .types
                .insert((*name).to_owned(), if is_convention { syntax_clause() } else { parse_syntax(rest) });
            return Some(());
        }
        [Word(name), Word(keyword), ..] => (*name, *keyword),
        _ => return None,
    };
    let value = after(tokens, Assign)?;
    let (parent, arcs) = if keyword == "TRAP-TYPE" {
        parse_trap(after(tokens, Word("ENTERPRISE"))?, value)?
    } else {
        parse_oid(value)?
    };
    let kind = macro_kind(keyword).unwrap_or(Kind::Node);
    let description = match after(tokens, Word("DESCRIPTION")) {
        Some([Text(text), ..]) => summarize(text),
        _ => String::new(),
    };
    let syntax = if kind == Kind::Object { syntax_clause() } else { Syntax::Other };
    module.definitions.push(Definition { name: name.to_owned(), kind, parent, arcs, syntax, description });
    Some(())
}

/// Joins the lines of a description, and limits its length.
fn summarize(text: &str) -> String {
    let words = text.split_whitespace().flat_map(|word| std::iter::once(' ').chain(word.chars()));
    let mut characters = words.skip(1).filter(|character| !character.is_control());
    let mut summary: String = characters.by_ref().take(MAX_DESCRIPTION_CHARS).collect();
    summary.extend(characters.next().map(|_| '…'));
    summary
}

/// Parses `{ parent 1 label(2) }` into the parent's name and the arcs below it.
fn parse_oid(tokens: &[Token]) -> Option<(Option<String>, Vec<u32>)> {
    let [Symbol(b'{'), rest @ ..] = tokens else { return None };
    let (mut rest, mut parent, mut arcs) = (rest, None, Vec::new());
    loop {
        rest = match rest {
            [Symbol(b'}'), ..] => return (parent.is_some() || !arcs.is_empty()).then_some((parent, arcs)),
            [Word(_), Symbol(b'('), Word(number), Symbol(b')'), rest @ ..] => {
                arcs.push(number.parse().ok()?);
                rest
            }
            [Word(word), rest @ ..] => {
                match word.parse() {
                    Ok(arc) => arcs.push(arc),
                    Err(_) if parent.is_none() && arcs.is_empty() => parent = Some((*word).to_owned()),
                    Err(_) => return None,
                }
                rest
            }
            _ => return None,
        };
    }
}

/// Converts the enterprise and number of an SMIv1 trap to an OID, as in RFC 3584.
fn parse_trap(enterprise: &[Token], value: &[Token]) -> Option<(Option<String>, Vec<u32>)> {
    let [Word(number), ..] = value else { return None };
    let number: u32 = number.parse().ok()?;
    let (parent, mut arcs) = match enterprise {
        [Word("snmp"), ..] if number < 6 => return Some((None, vec![1, 3, 6, 1, 6, 3, 1, 1, 5, number + 1])),
        [Word(name), ..] => (Some((*name).to_owned()), Vec::new()),
        _ => parse_oid(enterprise)?,
    };
    arcs.extend([0, number]);
    Some((parent, arcs))
}

fn parse_syntax(tokens: &[Token]) -> Syntax {
    match tokens {
        [Word("BITS" | "SEQUENCE" | "CHOICE" | "OCTET" | "OBJECT"), ..] => Syntax::Other,
        [Word(_), Symbol(b'{'), rest @ ..] => {
            let end = rest.iter().position(|token| *token == Symbol(b'}')).unwrap_or(rest.len());
            let label = |window: &[Token]| match window {
                [Word(label), Symbol(b'('), Word(value), Symbol(b')')] => {
                    Some((value.parse().ok()?, (*label).to_owned()))
                }
                _ => None,
            };
            Syntax::Enumeration(rest[..end].windows(4).filter_map(label).collect())
        }
        [Word(name), ..] => Syntax::Named((*name).to_owned()),
        _ => Syntax::Other,
    }
}
