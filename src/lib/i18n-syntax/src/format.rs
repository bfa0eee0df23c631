//! Messages in the syntax of `format!`.

use crate::tokens::{arguments, is_punct, placeholder_name, string, unique};
use proc_macro2::{Ident, Literal, Span, TokenStream, TokenTree};
use quote::quote;

/// The arguments of a call, and the placeholders that its format strings have used.
#[derive(Debug, Default)]
pub struct Arguments {
    /// The variable and the expression of each argument.
    bindings: Vec<(String, Vec<TokenTree>)>,
    /// Each placeholder's name, and the format string of its value, such as `{argument0:.1}`.
    placeholders: Vec<(String, String)>,
}

impl Arguments {
    /// Reads the arguments that follow the format string.
    pub fn new(arguments: &[Vec<TokenTree>]) -> Arguments {
        let bind = |(index, tokens): (usize, &Vec<TokenTree>)| match &tokens[..] {
            [TokenTree::Ident(name), equals, next, ..] if is_punct(equals, "=") && !is_punct(next, "=") => {
                (name.to_string(), tokens[2..].to_vec())
            }
            _ => (format!("argument{index}"), tokens.clone()),
        };
        Arguments { bindings: arguments.iter().enumerate().map(bind).collect(), placeholders: Vec::new() }
    }

    /// Converts a format string to a message ID, in which every placeholder has a name and no options.
    pub fn message_id(&mut self, format: &str) -> String {
        let (mut id, mut rest, mut positions) = (String::new(), format, 0..);
        while let Some((before, after)) = rest.split_once('{') {
            id.extend([before, "{"]);
            let Some((inside, after)) = after.split_once('}').filter(|_| !after.starts_with('{')) else {
                id.push('{');
                rest = after.strip_prefix('{').unwrap_or(after);
                continue;
            };
            let (argument, options) = inside.split_once(':').unwrap_or((inside, ""));
            let position =
                if argument.is_empty() { positions.next() } else { argument.parse::<usize>().ok() };
            let (variable, name) = match position {
                Some(at) => {
                    let expression = self.bindings.get(at).map_or(&[][..], |(_, tokens)| tokens);
                    (format!("argument{at}"), placeholder_name(expression))
                }
                None => (argument.to_owned(), argument.to_lowercase()),
            };
            id.extend([&self.placeholder(&name, format!("{{{variable}:{options}}}")), "}"]);
            rest = after;
        }
        id + rest
    }

    fn placeholder(&mut self, name: &str, format: String) -> String {
        if let Some((name, _)) = self.placeholders.iter().find(|(_, known)| *known == format) {
            return name.clone();
        }
        let name = unique(name, |name| self.placeholders.iter().any(|(taken, _)| taken == name));
        self.placeholders.push((name.clone(), format));
        name
    }

    /// Generates the code that fills `template`. Variables resolve at `span`, that of the format string.
    fn fill(&self, template: &TokenStream, span: Span) -> TokenStream {
        let variables = self.bindings.iter().map(|(variable, _)| Ident::new(variable, span));
        let expressions = self.bindings.iter().map(|(_, tokens)| quote!(&(#(#tokens)*)));
        let values = self.placeholders.iter().map(|(name, format)| {
            let mut literal = Literal::string(format);
            literal.set_span(span);
            match format.contains('.') {
                true => quote!((#name, ::elpis_i18n::decimal(::std::format!(#literal)))),
                false => quote!((#name, ::std::format!(#literal))),
            }
        });
        quote!(::std::convert::identity(match (#(#expressions,)*) {
            (#(#variables,)*) => ::elpis_i18n::fill(#template, &[#(#values),*]),
        }))
    }
}

/// Returns the value of an argument that is a string literal.
pub fn literal(argument: &[TokenTree]) -> Option<String> {
    if let [token] = argument { string(token) } else { None }
}

/// Expands `tr!`.
pub fn expand(input: TokenStream) -> TokenStream {
    if let [format, rest @ ..] = &arguments(input)[..]
        && let Some(text) = literal(format)
    {
        let mut arguments = Arguments::new(rest);
        let id = arguments.message_id(&text);
        return arguments.fill(&quote!(::elpis_i18n::tr(#id)), format[0].span());
    }
    quote!(::std::compile_error!("expected a string literal, and then its arguments"))
}

/// Expands `trn!`.
pub fn expand_plural(input: TokenStream) -> TokenStream {
    if let [count, one, other, rest @ ..] = &arguments(input)[..]
        && let (Some(singular), Some(plural)) = (literal(one), literal(other))
    {
        let mut arguments = Arguments::new(rest);
        let [singular, plural] = [singular, plural].map(|text| arguments.message_id(&text));
        arguments.bindings.push(("count".to_owned(), count.clone()));
        // A translation may need the count although English does not.
        arguments.message_id("{count}");
        let count = Ident::new("count", one[0].span());
        return arguments.fill(&quote!(::elpis_i18n::plural(#count, #singular, #plural)), count.span());
    }
    quote!(::std::compile_error!("expected a count, two string literals, and then their arguments"))
}
