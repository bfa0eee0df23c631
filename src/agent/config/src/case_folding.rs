//! Estimates the work of compiling a case-insensitive expression. The compiler visits every character of each class,
//! which takes milliseconds for `[\s\S]`, and its own size limit does not cover that.

use regex_syntax::ast::parse::Parser;
use regex_syntax::ast::{self, Ast, ClassSetItem, Flag, Flags, Visitor};

const ALL_CHARS: u64 = char::MAX as u64;
/// The characters of `\w` that are in a range with a cased letter, rounded up.
const WORD_CHARS: u64 = 20_000;
/// The limit for all expressions together, which takes about a second.
pub(crate) const MAX_VISITS: u64 = 128 * ALL_CHARS;

#[derive(Default)]
struct Estimate {
    ignores_case: bool,
    /// The brackets around the current item, besides the outermost. Each visits it again.
    nesting: u64,
    visits: u64,
}

impl Visitor for Estimate {
    type Output = u64;
    type Err = ();

    fn finish(self) -> Result<u64, ()> {
        Ok(if self.ignores_case { self.visits } else { 0 })
    }

    fn visit_pre(&mut self, node: &Ast) -> Result<(), ()> {
        let ignores_case = |flags: &Flags| flags.flag_state(Flag::CaseInsensitive) == Some(true);
        match node {
            Ast::Flags(set) => self.ignores_case |= ignores_case(&set.flags),
            Ast::Group(group) => self.ignores_case |= group.flags().is_some_and(ignores_case),
            Ast::ClassUnicode(_) => self.visits += ALL_CHARS,
            _ => {}
        }
        Ok(())
    }

    fn visit_class_set_item_pre(&mut self, item: &ClassSetItem) -> Result<(), ()> {
        let chars = match item {
            ClassSetItem::Range(range) => u64::from(range.end.c).abs_diff(range.start.c.into()),
            ClassSetItem::Perl(class) if !class.negated => WORD_CHARS,
            ClassSetItem::Perl(_) | ClassSetItem::Unicode(_) => ALL_CHARS,
            ClassSetItem::Ascii(class) if class.negated => ALL_CHARS,
            ClassSetItem::Bracketed(class) if class.negated => ALL_CHARS,
            _ => 0,
        };
        self.visits += chars * (self.nesting + 1);
        self.nesting += u64::from(matches!(item, ClassSetItem::Bracketed(_)));
        Ok(())
    }

    fn visit_class_set_item_post(&mut self, item: &ClassSetItem) -> Result<(), ()> {
        self.nesting -= u64::from(matches!(item, ClassSetItem::Bracketed(_)));
        Ok(())
    }
}

/// Returns about how many characters the compiler visits. It refuses an invalid expression before it visits any.
pub(crate) fn visits(expression: &str) -> u64 {
    let tree = Parser::new().parse(expression).ok();
    tree.and_then(|tree| ast::visit(&tree, Estimate::default()).ok()).unwrap_or(0)
}
