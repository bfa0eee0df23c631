//! Parses as much of Maud's syntax as separates text from the rest. Maud reports the syntax errors.

use crate::tokens::{group, is_ident, is_punct, string};
use proc_macro2::Delimiter::{Brace, Parenthesis};
use proc_macro2::{Group, TokenStream, TokenTree};

pub(crate) enum Node {
    Text(String),
    /// An expression in parentheses.
    Splice(Group),
    /// `head` is the name with the attributes. A void element has no body; a plain block has no head.
    Element {
        head: Vec<TokenTree>,
        body: Option<Vec<Node>>,
    },
    /// `@if` with its `@else`, `@for` or `@while`: each condition with its body.
    Branches(Vec<(Vec<TokenTree>, Vec<Node>)>),
    /// Each arm has its pattern, including `=>`.
    Match {
        head: Vec<TokenTree>,
        arms: Vec<(Vec<TokenTree>, Node)>,
    },
    /// `@let`, or anything else without text.
    Verbatim(Vec<TokenTree>),
}

pub(crate) fn parse(input: TokenStream) -> Vec<Node> {
    let tokens: Vec<TokenTree> = input.into_iter().collect();
    let mut rest = &tokens[..];
    std::iter::from_fn(|| node(&mut rest)).collect()
}

/// Removes up to `count` tokens.
fn take(rest: &mut &[TokenTree], count: usize) -> Vec<TokenTree> {
    let (taken, after) = rest.split_at(count.min(rest.len()));
    *rest = after;
    taken.to_vec()
}

/// Removes one token, and returns its content if it is a block.
fn block(rest: &mut &[TokenTree]) -> Option<TokenStream> {
    group(take(rest, 1).first()?, Brace).map(Group::stream)
}

fn node(rest: &mut &[TokenTree]) -> Option<Node> {
    let first = rest.first()?;
    if let Some(node) = string(first).map(Node::Text).or(group(first, Parenthesis).cloned().map(Node::Splice))
    {
        take(rest, 1);
        return Some(node);
    }
    if is_keyword(rest, "let") {
        let end = rest.iter().position(|token| is_punct(token, ";")).unwrap_or(rest.len());
        return Some(Node::Verbatim(take(rest, end + 1)));
    }
    if is_keyword(rest, "match") {
        return Some(Node::Match { head: condition(rest), arms: arms(block(rest).unwrap_or_default()) });
    }
    if is_punct(first, "@") {
        let mut branches = Vec::new();
        while branches.is_empty() || is_keyword(rest, "else") {
            branches.push((condition(rest), parse(block(rest).unwrap_or_default())));
        }
        return Some(Node::Branches(branches));
    }
    // After `=`, `.` or `#`, a block is the value of an attribute.
    let is_body =
        |at: usize| group(&rest[at], Brace).is_some() && (at == 0 || !is_punct(&rest[at - 1], "=.#"));
    Some(match (0..rest.len()).find(|at| is_body(*at) || is_punct(&rest[*at], ";")) {
        Some(end) => Node::Element { head: take(rest, end), body: block(rest).map(parse) },
        None => Node::Verbatim(take(rest, usize::MAX)),
    })
}

fn is_keyword(rest: &[TokenTree], keyword: &str) -> bool {
    matches!(rest, [at, name, ..] if is_punct(at, "@") && is_ident(name, keyword))
}

/// Removes the tokens before the body of a control structure. Its patterns may contain blocks too.
fn condition(rest: &mut &[TokenTree]) -> Vec<TokenTree> {
    let mut is_in_pattern = false;
    let end = rest.iter().position(|token| {
        is_in_pattern |= is_ident(token, "let") || is_ident(token, "for");
        is_in_pattern &= !is_punct(token, "=") && !is_ident(token, "in");
        !is_in_pattern && group(token, Brace).is_some()
    });
    take(rest, end.unwrap_or(usize::MAX))
}

fn arms(input: TokenStream) -> Vec<(Vec<TokenTree>, Node)> {
    let tokens: Vec<TokenTree> = input.into_iter().collect();
    let (mut rest, mut arms) = (&tokens[..], Vec::new());
    while let Some(arrow) =
        rest.windows(2).position(|pair| is_punct(&pair[0], "=") && is_punct(&pair[1], ">"))
    {
        arms.push((take(&mut rest, arrow + 2), node(&mut rest).unwrap_or(Node::Verbatim(Vec::new()))));
        if rest.first().is_some_and(|token| is_punct(token, ",")) {
            take(&mut rest, 1);
        }
    }
    arms
}
