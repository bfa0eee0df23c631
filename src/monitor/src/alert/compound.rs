//! Compound alerts: logical combinations of other alerts.

use crate::setting::line;
use serde::{Deserialize, Serialize};
use std::fmt::Write;

/// Maximum number of elements in a compound alert.
const MOST: usize = 50;

/// The operator that combines an element with the preceding ones. In `Nand`, `Nor` and `Nxor`, the N negates
/// the element, not the result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
#[allow(missing_docs)] // self-explanatory
pub enum Operation {
    /// Discards the result of the preceding elements.
    Nop,
    And,
    Or,
    Xor,
    Nand,
    Nor,
    Nxor,
}

/// One operand of a compound alert.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Element {
    /// The operator that combines this element with the preceding ones.
    pub operation: Operation,
    /// Whether the element's alert has fired.
    pub fired: bool,
}

/// Evaluates the elements from left to right, without operator precedence.
pub fn is_fired(elements: &[Element]) -> bool {
    elements.iter().fold(false, |so_far, Element { operation, fired }| match operation {
        Operation::Nop => *fired,
        Operation::And => so_far & fired,
        Operation::Or => so_far | fired,
        Operation::Xor => so_far ^ fired,
        Operation::Nand => so_far & !fired,
        Operation::Nor => so_far | !fired,
        Operation::Nxor => so_far ^ !fired,
    })
}

/// A reference to a module by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Named {
    /// The module's name.
    pub module: String,
    /// The agent's name; empty = the agent that owns the compound alert.
    pub agent: String,
}

/// Operator keywords, each with its plain operator and the negated one that a following `not` selects.
const WORDS: [(&str, Operation, Operation); 3] = [
    ("and", Operation::And, Operation::Nand),
    ("or", Operation::Or, Operation::Nor),
    ("xor", Operation::Xor, Operation::Nxor),
];

/// Parses an expression such as `ping on web-1 and ping on web-2 or not "day and night"`. Names that contain
/// keywords must be quoted.
///
/// # Errors
/// If a name is missing, a quotation mark is not closed, or the expression is too long or not a single line.
pub fn elements_typed(typed: &str) -> Result<Vec<(Operation, Named)>, String> {
    let (mut elements, mut rest) = (Vec::new(), words(&line(typed, 4_000)?)?.into_iter().peekable());
    loop {
        let joins = if elements.is_empty() { None } else { rest.next().and_then(|word| word.operation()) };
        let is_not = rest.next_if(|word| word.is("not")).is_some();
        let operation = match joins {
            // Evaluation starts from false, so a leading `not x` is `false or not x`.
            None if is_not => Operation::Nor,
            None => Operation::Nop,
            Some((_, plain, negated)) => *(if is_not { negated } else { plain }),
        };
        let mut names = [Vec::new(), Vec::new()];
        let mut at = 0;
        while let Some(word) = rest.next_if(|word| word.operation().is_none()) {
            match word.is("on") && at == 0 {
                true => at = 1,
                false => names[at].push(word.text),
            }
        }
        let [module, agent] = names.map(|words| words.join(" "));
        if module.is_empty() || (at == 1 && agent.is_empty()) {
            return Err(format!("a name is missing in {typed:?}; use MODULE on AGENT and MODULE on AGENT"));
        }
        elements.push((operation, Named { module, agent }));
        if rest.peek().is_none() {
            break;
        }
    }
    match elements.len() {
        ..=MOST => Ok(elements),
        many => Err(format!(
            "too many modules ({many}); the maximum is {MOST}. Move some into a separate compound alert"
        )),
    }
}

/// Formats elements in the syntax that [`parse_elements`] accepts.
pub fn elements_shown(elements: &[(Operation, Named)]) -> String {
    let mut shown = String::new();
    for (operation, Named { module, agent }) in elements {
        let word = WORDS.iter().find(|(_, plain, negated)| [plain, negated].contains(&operation));
        let word = word.filter(|_| !shown.is_empty()).map_or(String::new(), |(word, ..)| format!(" {word} "));
        let not =
            if matches!(operation, Operation::Nand | Operation::Nor | Operation::Nxor) { "not " } else { "" };
        let _ = write!(shown, "{word}{not}{}", quoted(module));
        if !agent.is_empty() {
            let _ = write!(shown, " on {}", quoted(agent));
        }
    }
    shown
}

struct Word {
    text: String,
    is_quoted: bool,
}

impl Word {
    fn is(&self, word: &str) -> bool {
        !self.is_quoted && self.text.eq_ignore_ascii_case(word)
    }

    fn operation(&self) -> Option<&'static (&'static str, Operation, Operation)> {
        WORDS.iter().find(|(word, ..)| self.is(word))
    }
}

fn words(text: &str) -> Result<Vec<Word>, String> {
    let (mut words, mut rest) = (Vec::new(), text.trim_start());
    while !rest.is_empty() {
        let (word, is_quoted, after) = match rest.strip_prefix('"') {
            Some(quoted) => {
                let (word, after) = quoted.split_once('"').ok_or("a quotation mark is not closed")?;
                (word, true, after)
            }
            None => {
                let (word, after) = rest.split_once(' ').unwrap_or((rest, ""));
                (word, false, after)
            }
        };
        words.push(Word { text: word.to_owned(), is_quoted });
        rest = after.trim_start();
    }
    Ok(words)
}

fn quoted(name: &str) -> String {
    let is_plain = words(name).is_ok_and(|words| {
        let is_special =
            |word: &Word| word.is_quoted || word.operation().is_some() || word.is("not") || word.is("on");
        !words.iter().any(is_special) && words.iter().map(|word| word.text.as_str()).eq(name.split(' '))
    });
    if is_plain { name.to_owned() } else { format!("\"{name}\"") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_typed_is_read_and_shown_again() {
        for (typed, operations, shown) in [
            ("ping", vec![Operation::Nop], "ping"),
            (
                "ping on web-1 AND disk / on db 2",
                vec![Operation::Nop, Operation::And],
                "ping on web-1 and disk / on db 2",
            ),
            (
                "not a xor b or not c",
                vec![Operation::Nor, Operation::Xor, Operation::Nor],
                "not a xor b or not c",
            ),
            (
                "\"day and night\" on \"on\" and not  x",
                vec![Operation::Nop, Operation::Nand],
                "\"day and night\" on \"on\" and not x",
            ),
        ] {
            let elements = elements_typed(typed).unwrap();
            let read: Vec<Operation> = elements.iter().map(|(operation, _)| *operation).collect();
            assert_eq!((read, elements_shown(&elements).as_str()), (operations, shown), "{typed}");
            assert_eq!(elements_typed(shown).unwrap(), elements);
        }
        let named = elements_typed("\"day and night\" on \"on\"").unwrap().remove(0).1;
        assert_eq!((named.module.as_str(), named.agent.as_str()), ("day and night", "on"));
        let many = vec!["a"; MOST + 1].join(" and ");
        for odd in ["", "and", "a and", "a or and b", "a on", "on b", "\"a", "not", many.as_str()] {
            assert!(elements_typed(odd).is_err(), "{odd}");
        }
    }
}
