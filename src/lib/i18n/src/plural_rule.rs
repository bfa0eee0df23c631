//! The C expression in a catalogue's `Plural-Forms` header, which selects a form for the count `n`.

type Operator = fn(u64, u64) -> u64;

/// The binary operators, by rising precedence.
const OPERATORS: &[&[(&str, Operator)]] = &[
    &[("||", |a, b| (a != 0 || b != 0).into())],
    &[("&&", |a, b| (a != 0 && b != 0).into())],
    &[("==", |a, b| (a == b).into()), ("!=", |a, b| (a != b).into())],
    &[
        ("<=", |a, b| (a <= b).into()),
        (">=", |a, b| (a >= b).into()),
        ("<", |a, b| (a < b).into()),
        (">", |a, b| (a > b).into()),
    ],
    &[("%", |a, b| a.checked_rem(b).unwrap_or(0))],
];

#[derive(Debug)]
pub(crate) enum PluralRule {
    Count,
    Number(u64),
    Binary(Operator, Box<[PluralRule; 2]>),
    Conditional(Box<[PluralRule; 3]>),
}

impl PluralRule {
    pub(crate) fn parse(mut text: &str) -> Option<PluralRule> {
        conditional(&mut text).filter(|_| text.trim().is_empty())
    }

    pub(crate) fn form(&self, count: u64) -> usize {
        usize::try_from(self.evaluate(count)).unwrap_or(usize::MAX)
    }

    fn evaluate(&self, count: u64) -> u64 {
        match self {
            PluralRule::Count => count,
            PluralRule::Number(number) => *number,
            PluralRule::Binary(operator, parts) => {
                operator(parts[0].evaluate(count), parts[1].evaluate(count))
            }
            PluralRule::Conditional(parts) => {
                parts[if parts[0].evaluate(count) == 0 { 2 } else { 1 }].evaluate(count)
            }
        }
    }
}

/// Removes a token if it comes next.
fn accept(rest: &mut &str, token: &str) -> bool {
    *rest = rest.trim_start();
    rest.strip_prefix(token).map(|after| *rest = after).is_some()
}

fn conditional(rest: &mut &str) -> Option<PluralRule> {
    let condition = binary(rest, 0)?;
    if !accept(rest, "?") {
        return Some(condition);
    }
    let then = conditional(rest).filter(|_| accept(rest, ":"))?;
    Some(PluralRule::Conditional(Box::new([condition, then, conditional(rest)?])))
}

fn binary(rest: &mut &str, level: usize) -> Option<PluralRule> {
    let Some(operators) = OPERATORS.get(level) else { return operand(rest) };
    let mut left = binary(rest, level + 1)?;
    while let Some((_, operator)) = operators.iter().find(|(token, _)| accept(rest, token)) {
        left = PluralRule::Binary(*operator, Box::new([left, binary(rest, level + 1)?]));
    }
    Some(left)
}

fn operand(rest: &mut &str) -> Option<PluralRule> {
    if accept(rest, "(") {
        return conditional(rest).filter(|_| accept(rest, ")"));
    }
    if accept(rest, "n") {
        return Some(PluralRule::Count);
    }
    let (digits, after) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit()).unwrap_or(rest.len()));
    *rest = after;
    digits.parse().ok().map(PluralRule::Number)
}
