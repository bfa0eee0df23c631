//! The expressions of synthetic modules: `100 * {web-1/Errors} / sum({web-*/Requests} in {Shop})`.

use crate::definition::{InputName, find_decimal_comma, parse_number};
use serde::{Deserialize, Serialize};

/// Maximum nesting of parentheses and signs, which bounds the parser's recursion.
const MAX_NESTING: usize = 64;
const MAX_STEPS: usize = 2000;

/// The value of one module, or the reason why it has none.
pub(crate) type Operand = Result<f64, String>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Function {
    Sum,
    Avg,
    Min,
    Max,
    Count,
}

/// An instruction for a stack machine.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Step {
    Number(f64),
    /// Pushes the values of the input with this index.
    Input(usize),
    Negate,
    Add,
    Subtract,
    Multiply,
    Divide,
    /// Combines this many arguments.
    Call(Function, usize),
}

/// A parsed expression.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Expression {
    /// The text before each input, and the text after the last one.
    fragments: Vec<String>,
    /// The expression in postfix order.
    steps: Vec<Step>,
}

/// Formats a name as a reference.
pub fn in_braces(name: &str) -> String {
    format!("{{{}}}", name.replace('}', "}}"))
}

/// Checks an expression whose author writes decimals with a comma, to whom `max(1,5)` may have one argument.
///
/// # Errors
/// If it has a comma between digits, other than in a name.
pub fn reject_decimal_comma(expression: &str) -> Result<(), String> {
    let text = expression.replace("}}", "");
    let mut between_names = text.split('}').filter_map(|part| part.split('{').next());
    match between_names.find_map(find_decimal_comma) {
        Some(number) => Err(format!(
            "{number:?} is ambiguous; use a point for decimals, or a space after the comma between two values"
        )),
        None => Ok(()),
    }
}

impl Expression {
    pub(crate) fn parse(text: &str) -> Result<(Expression, Vec<InputName>), String> {
        let text = text.replace(['\r', '\n', '\t'], " ");
        let expression = Expression { fragments: Vec::new(), steps: Vec::new() };
        let mut parser =
            Parser { text: &text, position: 0, fragment_start: 0, expression, inputs: Vec::new() };
        parser.sum(0)?;
        if !parser.rest().is_empty() {
            return Err(parser.expected("an operator (+, -, * or /)"));
        }
        if parser.expression.steps.len() > MAX_STEPS {
            return Err(format!("the maximum is {MAX_STEPS} operands and operators; split the expression"));
        }
        parser.expression.fragments.push(text[parser.fragment_start..].to_owned());
        Ok((parser.expression, parser.inputs))
    }

    /// Returns the text of the expression, with these names for its inputs.
    pub(crate) fn format(&self, names: &[InputName]) -> String {
        let reference = |name: &InputName| match &name.group {
            Some(group) => format!("{} in {}", in_braces(&name.text), in_braces(group)),
            None => in_braces(&name.text),
        };
        let references = names.iter().map(reference).chain([String::new()]);
        self.fragments
            .iter()
            .zip(references)
            .map(|(fragment, reference)| format!("{fragment}{reference}"))
            .collect()
    }

    /// Calculates the value. `inputs` has the operands of each input: one for a module, any number for a pattern.
    pub(crate) fn evaluate(&self, inputs: &[Result<Vec<Operand>, String>]) -> Operand {
        let corrupt = || "the stored expression is invalid; save it again".to_owned();
        let pop =
            |stack: &mut Vec<Vec<Operand>>| stack.pop().and_then(|mut top| top.pop()).ok_or_else(corrupt)?;
        let mut stack: Vec<Vec<Operand>> = Vec::new();
        for step in &self.steps {
            let value = match *step {
                Step::Input(index) => {
                    stack.push(inputs.get(index).ok_or_else(corrupt)?.clone()?);
                    continue;
                }
                Step::Number(number) => Ok(number),
                Step::Negate => pop(&mut stack).map(|value| -value),
                Step::Call(function, count) => {
                    let arguments = stack.split_off(stack.len().checked_sub(count).ok_or_else(corrupt)?);
                    aggregate(function, arguments.concat())
                }
                Step::Add | Step::Subtract | Step::Multiply | Step::Divide => {
                    let (right, left) = (pop(&mut stack), pop(&mut stack));
                    left.and_then(|left| calculate(*step, left, right?))
                }
            };
            let too_large = || "the result is too large".to_owned();
            stack
                .push(vec![value.and_then(|value| value.is_finite().then_some(value).ok_or_else(too_large))]);
        }
        pop(&mut stack)
    }
}

fn calculate(operator: Step, left: f64, right: f64) -> Operand {
    match operator {
        Step::Add => Ok(left + right),
        Step::Subtract => Ok(left - right),
        Step::Multiply => Ok(left * right),
        _ if right == 0.0 => Err("division by zero".to_owned()),
        _ => Ok(left / right),
    }
}

fn aggregate(function: Function, operands: Vec<Operand>) -> Operand {
    if function == Function::Count {
        return Ok(operands.iter().flatten().count() as f64);
    }
    let values: Vec<f64> = operands.into_iter().collect::<Result<_, _>>()?;
    let combine = match function {
        Function::Min => f64::min,
        Function::Max => f64::max,
        _ => |left: f64, right: f64| left + right,
    };
    let result = values.iter().copied().reduce(combine).ok_or("no enabled module matches the pattern")?;
    Ok(if function == Function::Avg { result / values.len() as f64 } else { result })
}

struct Parser<'a> {
    text: &'a str,
    position: usize,
    /// The end of the previous input.
    fragment_start: usize,
    expression: Expression,
    inputs: Vec<InputName>,
}

impl<'a> Parser<'a> {
    /// Skips white space and returns the remaining text.
    fn rest(&mut self) -> &'a str {
        let rest = self.text[self.position..].trim_start();
        self.position = self.text.len() - rest.len();
        rest
    }

    /// Consumes the next character if it is one of `expected`.
    fn accept(&mut self, expected: &[char]) -> bool {
        let found = self.rest().chars().next().filter(|next| expected.contains(next));
        self.position += found.map_or(0, char::len_utf8);
        found.is_some()
    }

    fn expected(&mut self, what: &str) -> String {
        match self.rest() {
            "" => format!("expected {what} at the end"),
            rest => format!("expected {what} at {:?}", rest.chars().take(20).collect::<String>()),
        }
    }

    fn sum(&mut self, depth: usize) -> Result<(), String> {
        self.product(depth)?;
        loop {
            let step = match () {
                () if self.accept(&['+']) => Step::Add,
                () if self.accept(&['-', '−']) => Step::Subtract,
                () => return Ok(()),
            };
            self.product(depth)?;
            self.expression.steps.push(step);
        }
    }

    fn product(&mut self, depth: usize) -> Result<(), String> {
        self.operand(depth)?;
        loop {
            let step = match () {
                () if self.accept(&['*', '×']) => Step::Multiply,
                () if self.accept(&['/', '÷']) => Step::Divide,
                () => return Ok(()),
            };
            self.operand(depth)?;
            self.expression.steps.push(step);
        }
    }

    fn operand(&mut self, depth: usize) -> Result<(), String> {
        if depth > MAX_NESTING {
            return Err(format!("the expression is nested more than {MAX_NESTING} levels deep"));
        }
        if self.accept(&['-', '−']) {
            self.operand(depth + 1)?;
            self.expression.steps.push(Step::Negate);
            return Ok(());
        }
        if self.accept(&['(']) {
            self.sum(depth + 1)?;
            return self.accept(&[')']).then_some(()).ok_or_else(|| self.expected("an operator or `)`"));
        }
        let (rest, start) = (self.rest(), self.position);
        if rest.starts_with('{') {
            let name = self.name()?;
            self.push_input(start, InputName::single(&name));
            return Ok(());
        }
        let word = &rest[..word_length(rest)];
        let function = match word.to_lowercase().as_str() {
            "sum" => Function::Sum,
            "avg" => Function::Avg,
            "min" => Function::Min,
            "max" => Function::Max,
            "count" => Function::Count,
            _ if word.starts_with(|first: char| first.is_ascii_digit() || first == '.') => {
                self.position += word.len();
                self.expression.steps.push(Step::Number(parse_number(word)?));
                return Ok(());
            }
            _ => return Err(self.expected("a number, {AGENT/MODULE}, `(`, sum, avg, min, max or count")),
        };
        self.position += word.len();
        self.call(function, depth + 1)
    }

    fn call(&mut self, function: Function, depth: usize) -> Result<(), String> {
        if !self.accept(&['(']) {
            return Err(self.expected("`(`"));
        }
        for count in 1.. {
            if !self.pattern()? {
                self.sum(depth)?;
            }
            if self.accept(&[')']) {
                self.expression.steps.push(Step::Call(function, count));
                break;
            }
            if !self.accept(&[',']) {
                return Err(self.expected("`,` or `)`"));
            }
        }
        Ok(())
    }

    /// Consumes a pattern, if one follows.
    fn pattern(&mut self) -> Result<bool, String> {
        if !self.rest().starts_with('{') {
            return Ok(false);
        }
        let (start, text) = (self.position, self.name()?);
        let (end, rest) = (self.position, self.rest());
        let group = if rest[..word_length(rest)].eq_ignore_ascii_case("in") {
            self.position += "in".len();
            Some(self.name()?)
        } else if text.contains('*') {
            self.position = end;
            None
        } else {
            self.position = start;
            return Ok(false);
        };
        if !text.contains('/') {
            return Err(format!("a pattern has the form {{AGENT/MODULE}}; for all agents, use {{*/{text}}}"));
        }
        self.push_input(start, InputName { text, is_pattern: true, group });
        Ok(true)
    }

    /// Consumes a name in braces, in which `}}` stands for `}`.
    fn name(&mut self) -> Result<String, String> {
        if !self.accept(&['{']) {
            return Err(self.expected("a name in braces"));
        }
        let mut name = String::new();
        loop {
            let (part, after) = self.text[self.position..].split_once('}').ok_or("a `}` is missing")?;
            name.push_str(part);
            self.position += part.len() + 1;
            if !after.starts_with('}') {
                return Ok(name.trim().to_owned());
            }
            name.push('}');
            self.position += 1;
        }
    }

    /// Records an input whose text began at `start` and ends at the current position.
    fn push_input(&mut self, start: usize, name: InputName) {
        self.expression.fragments.push(self.text[self.fragment_start..start].to_owned());
        self.fragment_start = self.position;
        self.expression.steps.push(Step::Input(self.inputs.len()));
        self.inputs.push(name);
    }
}

/// Returns the length of the name or number at the start of `text`, including the sign of an exponent.
fn word_length(text: &str) -> usize {
    let is_number = text.starts_with(|first: char| first.is_ascii_digit() || first == '.');
    let is_part = |(index, next): &(usize, char)| {
        let is_exponent_sign = is_number && "+-".contains(*next) && text[..*index].ends_with(['e', 'E']);
        next.is_alphanumeric() || *next == '.' || is_exponent_sign
    };
    text.char_indices().find(|next| !is_part(next)).map_or(text.len(), |(index, _)| index)
}

/// Converts Pandora FMS's operations, which are applied from left to right, to an expression. Each line has an operation
/// and a number or a module.
pub(crate) fn from_operations(text: &str) -> Result<String, String> {
    let mut operations = Vec::new();
    for line in text.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let example =
            || format!("{line:?} needs an operation and a module or a number, as in ADD web-1/Requests");
        let (operation, operand) = line.split_once(char::is_whitespace).ok_or_else(example)?;
        let operand =
            parse_number(operand).map_or_else(|_| in_braces(operand.trim()), |number| number.to_string());
        operations.push((operation.to_uppercase(), operand));
    }
    let (averaged, others): (Vec<_>, Vec<_>) =
        operations.into_iter().partition(|(operation, _)| operation == "AVG");
    let averaged: Vec<String> = averaged.into_iter().map(|(_, operand)| operand).collect();
    let mut expression =
        if averaged.is_empty() { String::new() } else { format!("avg({})", averaged.join(", ")) };
    let mut is_sum = false;
    for (operation, operand) in others {
        let sign = match operation.as_str() {
            "NOP" if expression.is_empty() => {
                expression = operand;
                continue;
            }
            _ if expression.is_empty() => return Err("the first operation must be NOP or AVG".to_owned()),
            "NOP" => return Err("NOP can only be the first operation, and not together with AVG".to_owned()),
            "ADD" | "+" => '+',
            "SUB" | "-" => '-',
            "MUL" | "*" => '*',
            "DIV" | "/" => '/',
            _ => {
                return Err(format!("{operation:?} is not an operation; use NOP, ADD, SUB, MUL, DIV or AVG"));
            }
        };
        let was_sum = std::mem::replace(&mut is_sum, "+-".contains(sign));
        expression = match was_sum && !is_sum {
            true => format!("({expression}) {sign} {operand}"),
            false => format!("{expression} {sign} {operand}"),
        };
    }
    Ok(expression)
}
