//! Compiles a parsed expression. The size of a program is linear in the length of its expression.

use crate::class::CharClass;
use crate::program::{Address, FAIL, FirstChars, Instruction, Program, Register};
use crate::{Budget, Error, escape};
use fancy_regex::{Absent, Assertion, BacktrackingControlVerb, Expr, LookAround};
use std::collections::HashMap;

/// Largest count in `{n,m}`.
const MAX_REPEAT: usize = 65_535;
const UNBOUNDED: usize = usize::MAX;
/// Syntax nodes that may be copied to unroll counted repeats. Beyond that they use a counter, which prevents memoization.
const MAX_UNROLLED_NODES: usize = 1_024;
/// Syntax nodes that may be compiled, besides one for each byte of the expression. Subroutine calls are inlined.
const MAX_EXTRA_NODES: usize = 2_048;
/// Nesting of subroutine calls to one group; deeper calls fail to match.
const MAX_RECURSION: usize = 19;
/// Nesting of syntax nodes, which limits the stack of both compiler and search.
const MAX_DEPTH: usize = 256;
/// Expressions up to this length compile without charge to the budget.
const FREE_BYTES: usize = 256;
const STEPS_PER_BYTE: u64 = 20;
/// Steps for measuring subexpressions and looking up classes that are not charged to the budget.
const FREE_STEPS: usize = 32_768;
const HASHED_BYTES_PER_STEP: usize = 16;

/// With `extracts`, the program records its groups even if the expression does not refer to them.
pub(crate) fn compile(
    expression: &str,
    ignore_case: bool,
    extracts: bool,
    budget: &mut Budget,
) -> Result<Program, Error> {
    budget.reserve(expression.len().saturating_sub(FREE_BYTES) as u64 * STEPS_PER_BYTE)?;
    let parse = |text: &str| Expr::parse_tree(text).map_err(|error| Error::Invalid(error.to_string()));
    // Parsed as written first, so that an error names the right position.
    let mut tree = parse(expression)?;
    if ignore_case {
        tree = parse(&format!("(?i){expression}"))?;
    }
    let mut groups = vec![&tree.expr];
    let reads_captures = collect_groups(&tree.expr, &mut groups);
    let uses_captures = reads_captures || extracts;
    let mut compiler = Compiler {
        instructions: vec![Instruction::Fail],
        group_numbers: groups
            .iter()
            .zip(0..)
            .map(|(body, number)| (std::ptr::from_ref(*body), number))
            .collect(),
        registers: if uses_captures { 2 * groups.len() as Register } else { 0 },
        groups,
        uses_captures,
        memo_slots: 0,
        nodes_left: MAX_EXTRA_NODES + 2 * expression.len(),
        unrolled_left: MAX_UNROLLED_NODES,
        free_steps: FREE_STEPS,
        calls: Vec::new(),
        budget,
    };
    compiler.expr(&tree.expr, Scope { depth: 0, memoize: !reads_captures, in_subprogram: false })?;
    compiler.emit(Instruction::Match);
    Ok(Program {
        first_group: compiler.group_register(1).ok().filter(|_| extracts),
        first_chars: FirstChars::of(&compiler.instructions),
        instructions: compiler.instructions.into(),
        registers: compiler.registers as usize,
        memo_slots: compiler.memo_slots as usize,
    })
}

/// Appends the bodies of capture groups in the order of their numbers. Returns whether anything reads a capture.
fn collect_groups<'e>(expr: &'e Expr, groups: &mut Vec<&'e Expr>) -> bool {
    match expr {
        Expr::Backref { .. } | Expr::BackrefExistsCondition { .. } => return true,
        Expr::AstNode(..) => return false,
        Expr::Group(body) => groups.push(body),
        _ => {}
    }
    expr.children_iter().fold(false, |any, child| collect_groups(child, groups) | any)
}

/// Lower and upper bound on the characters that an expression consumes.
fn width(expr: &Expr) -> (usize, usize) {
    match expr {
        Expr::Any { .. } | Expr::Delegate { .. } => (1, 1),
        Expr::Literal { val, .. } => (val.chars().count(), val.chars().count()),
        Expr::GeneralNewline { .. } => (1, 2),
        Expr::Empty | Expr::Assertion(_) | Expr::LookAround(..) | Expr::KeepOut => (0, 0),
        Expr::Group(body) => width(body),
        Expr::AtomicGroup(body) => width(body),
        Expr::Concat(parts) => {
            let add =
                |a: (usize, usize), b: (usize, usize)| (a.0.saturating_add(b.0), a.1.saturating_add(b.1));
            parts.iter().map(width).fold((0, 0), add)
        }
        Expr::Alt(parts) => {
            parts.iter().map(width).reduce(|a, b| (a.0.min(b.0), a.1.max(b.1))).unwrap_or((0, 0))
        }
        Expr::Repeat { child, lo, hi, .. } => {
            let (min, max) = width(child);
            (min.saturating_mul(*lo), max.saturating_mul(*hi))
        }
        _ => (0, UNBOUNDED),
    }
}

fn count_nodes(expr: &Expr) -> usize {
    match expr {
        Expr::AstNode(..) => 1,
        _ => 1 + expr.children_iter().map(count_nodes).sum::<usize>(),
    }
}

#[derive(Clone, Copy)]
struct Scope {
    depth: usize,
    /// No register influences whether a match succeeds from here.
    memoize: bool,
    in_subprogram: bool,
}

/// What a loop repeats.
#[derive(Clone, Copy)]
enum Body<'e> {
    Expr(&'e Expr),
    StepBack,
    /// Any character at which this expression does not match.
    CharUnless(&'e Expr),
}

struct Compiler<'e, 'b> {
    instructions: Vec<Instruction>,
    /// Bodies by group number; 0 is the whole expression.
    groups: Vec<&'e Expr>,
    group_numbers: HashMap<*const Expr, usize>,
    uses_captures: bool,
    registers: Register,
    memo_slots: u32,
    nodes_left: usize,
    unrolled_left: usize,
    free_steps: usize,
    /// Groups whose subroutine calls are being inlined.
    calls: Vec<usize>,
    budget: &'b mut Budget,
}

impl<'e> Compiler<'e, '_> {
    fn here(&self) -> Address {
        self.instructions.len() as Address
    }

    /// Pays for work that grows with the size of a subexpression, because every subroutine call repeats it.
    fn charge(&mut self, steps: usize) -> Result<(), Error> {
        let free = steps.min(self.free_steps);
        self.free_steps -= free;
        self.budget.reserve((steps - free) as u64)
    }

    fn emit(&mut self, instruction: Instruction) {
        self.instructions.push(instruction);
    }

    /// Leaves room for an instruction whose targets are not known yet.
    fn placeholder(&mut self) -> Address {
        self.emit(Instruction::Fail);
        self.here() - 1
    }

    fn patch(&mut self, address: Address, instruction: Instruction) {
        self.instructions[address as usize] = instruction;
    }

    fn register(&mut self) -> Register {
        self.registers += 1;
        self.registers - 1
    }

    fn split(&mut self, (body, exit): (Address, Address), greedy: bool, memoize: bool) -> Instruction {
        let memo = memoize.then_some(self.memo_slots);
        self.memo_slots += u32::from(memoize);
        let (first, second) = if greedy { (body, exit) } else { (exit, body) };
        Instruction::Split { first, second, memo }
    }

    fn class(&mut self, source: &str, ignore_case: bool) -> Result<(), Error> {
        self.charge(source.len() / HASHED_BYTES_PER_STEP)?;
        let class = CharClass::get(source, ignore_case, self.budget)?;
        self.emit(Instruction::Class(class));
        Ok(())
    }

    /// The first of the two registers of a group.
    fn group_register(&self, group: usize) -> Result<Register, Error> {
        match (1..self.groups.len()).contains(&group) {
            true => Ok(2 * group as Register),
            false => Err(Error::Invalid(format!("it refers to group {group}, which does not exist"))),
        }
    }

    fn expr(&mut self, expr: &'e Expr, scope: Scope) -> Result<(), Error> {
        if self.nodes_left == 0 || scope.depth == MAX_DEPTH {
            return Err(Error::Invalid("it is too large or too deeply nested; simplify it".to_owned()));
        }
        self.nodes_left -= 1;
        let scope = Scope { depth: scope.depth + 1, ..scope };
        match expr {
            Expr::Empty | Expr::KeepOut | Expr::DefineGroup { .. } => {}
            Expr::Any { newline: true, .. } => self.class("(?s:.)", false)?,
            Expr::Any { crlf, .. } => self.class(if *crlf { "[^\r\n]" } else { "[^\n]" }, false)?,
            Expr::Literal { val, casei } => {
                for c in val.chars() {
                    match *casei && (c.is_ascii_alphabetic() || !c.is_ascii()) {
                        true => self.class(&escape(c.encode_utf8(&mut [0; 4])), true)?,
                        false => self.emit(Instruction::Char(c)),
                    }
                }
            }
            Expr::LiteralBytes { bytes } => {
                bytes.iter().for_each(|byte| self.emit(Instruction::Char((*byte).into())));
            }
            Expr::Delegate { inner, casei } => self.class(inner, *casei)?,
            Expr::GeneralNewline { .. } => self.line_break()?,
            Expr::Assertion(assertion) => self.emit(Instruction::Assert(*assertion)),
            Expr::ContinueFromPreviousMatchEnd => self.emit(Instruction::Assert(Assertion::StartText)),
            Expr::Concat(parts) => parts.iter().try_for_each(|part| self.expr(part, scope))?,
            Expr::Alt(branches) => self.alternation(branches, scope)?,
            Expr::Group(body) => self.group(body, scope)?,
            Expr::Repeat { child, lo, hi, greedy } => {
                self.repeat(Body::Expr(child), (*lo, *hi), *greedy, scope)?;
            }
            Expr::LookAround(body, kind) => self.look_around(body, *kind, scope)?,
            Expr::AtomicGroup(body) => {
                let head = self.subprogram(scope, |this, scope| this.expr(body, scope))?;
                self.patch(
                    head,
                    Instruction::Subprogram { consume: true, matched: self.here(), failed: FAIL },
                );
            }
            Expr::Conditional { condition, true_branch, false_branch } => {
                let head = self.subprogram(scope, |this, scope| this.expr(condition, scope))?;
                let matched = self.here();
                self.expr(true_branch, scope)?;
                let skip = self.placeholder();
                self.patch(head, Instruction::Subprogram { consume: true, matched, failed: self.here() });
                self.expr(false_branch, scope)?;
                self.patch(skip, Instruction::Jump(self.here()));
            }
            Expr::Backref { group, casei } => {
                self.emit(Instruction::Backreference {
                    group: self.group_register(*group)?,
                    ignore_case: *casei,
                });
            }
            Expr::BackrefExistsCondition { group, relative_recursion_level: None } => {
                self.emit(Instruction::GroupIsSet(self.group_register(*group)?));
            }
            Expr::SubroutineCall(group) => self.call(*group, scope)?,
            Expr::Absent(Absent::Repeater(body)) => {
                self.repeat(Body::CharUnless(body), (0, UNBOUNDED), true, scope)?;
            }
            Expr::BacktrackingControlVerb(BacktrackingControlVerb::Fail) => self.emit(Instruction::Fail),
            Expr::AstNode(_, at) => {
                return Err(Error::Invalid(format!("the group referred to at position {at} does not exist")));
            }
            _ => return Err(Error::Invalid("it uses a construct that is not supported".to_owned())),
        }
        Ok(())
    }

    /// `\R`: CR LF as a unit, or any one line break.
    fn line_break(&mut self) -> Result<(), Error> {
        let head = self.here();
        self.emit(Instruction::Subprogram { consume: true, matched: head + 4, failed: head + 5 });
        self.instructions.extend([Instruction::Char('\r'), Instruction::Char('\n'), Instruction::Match]);
        self.emit(Instruction::Jump(head + 6));
        self.class("[\n-\r\u{85}\u{2028}\u{2029}]", false)
    }

    fn alternation(&mut self, branches: &'e [Expr], scope: Scope) -> Result<(), Error> {
        let Some((last, others)) = branches.split_last() else { return Ok(()) };
        let mut exits = Vec::new();
        for branch in others {
            let head = self.placeholder();
            self.expr(branch, scope)?;
            exits.push(self.placeholder());
            // The later splits are only reached through the first one.
            let split = self.split((head + 1, self.here()), true, scope.memoize && exits.len() == 1);
            self.patch(head, split);
        }
        self.expr(last, scope)?;
        exits.into_iter().for_each(|exit| self.patch(exit, Instruction::Jump(self.here())));
        Ok(())
    }

    fn group(&mut self, body: &'e Expr, scope: Scope) -> Result<(), Error> {
        let number = self.group_numbers.get(&std::ptr::from_ref(body)).copied().unwrap_or(0);
        if !self.uses_captures || number == 0 {
            return self.expr(body, scope);
        }
        let start = self.register();
        self.emit(Instruction::SavePosition(start));
        self.expr(body, scope)?;
        self.emit(Instruction::Capture { start, group: self.group_register(number)? });
        Ok(())
    }

    fn call(&mut self, group: usize, scope: Scope) -> Result<(), Error> {
        if group > 0 {
            self.group_register(group)?;
        }
        if self.calls.iter().filter(|called| **called == group).count() >= MAX_RECURSION {
            self.emit(Instruction::Fail);
            return Ok(());
        }
        self.calls.push(group);
        self.group(self.groups[group], scope)?;
        self.calls.pop();
        Ok(())
    }

    /// Compiles the body of an [`Instruction::Subprogram`]; the caller patches the returned address.
    fn subprogram(
        &mut self,
        scope: Scope,
        body: impl FnOnce(&mut Self, Scope) -> Result<(), Error>,
    ) -> Result<Address, Error> {
        let head = self.placeholder();
        // A memoized success would skip the groups inside the subprogram.
        let memoize = scope.memoize && !self.uses_captures;
        body(self, Scope { in_subprogram: true, memoize, ..scope })?;
        self.emit(Instruction::Match);
        Ok(head)
    }

    fn look_around(&mut self, body: &'e Expr, kind: LookAround, scope: Scope) -> Result<(), Error> {
        let head = self.subprogram(scope, |this, scope| match kind {
            LookAround::LookAhead | LookAround::LookAheadNeg => this.expr(body, scope),
            LookAround::LookBehind | LookAround::LookBehindNeg => {
                let (end, scope) = (this.register(), Scope { memoize: false, ..scope });
                this.emit(Instruction::SavePosition(end));
                this.charge(count_nodes(body))?;
                this.repeat(Body::StepBack, width(body), false, scope)?;
                this.expr(body, scope)?;
                this.emit(Instruction::JumpIfAt(end, this.here() + 2));
                this.emit(Instruction::Fail);
                Ok(())
            }
        })?;
        let (matched, failed) = match kind {
            LookAround::LookAhead | LookAround::LookBehind => (self.here(), FAIL),
            LookAround::LookAheadNeg | LookAround::LookBehindNeg => (FAIL, self.here()),
        };
        self.patch(head, Instruction::Subprogram { consume: false, matched, failed });
        Ok(())
    }

    fn body(&mut self, body: Body<'e>, scope: Scope) -> Result<(), Error> {
        match body {
            Body::Expr(expr) => self.expr(expr, scope),
            Body::StepBack => {
                self.emit(Instruction::StepBack);
                Ok(())
            }
            Body::CharUnless(expr) => {
                self.look_around(expr, LookAround::LookAheadNeg, scope)?;
                self.class("(?s:.)", false)
            }
        }
    }

    fn repeat(
        &mut self,
        body: Body<'e>,
        (min, max): (usize, usize),
        greedy: bool,
        scope: Scope,
    ) -> Result<(), Error> {
        let copies = if max == UNBOUNDED { min.max(1) } else { max };
        if copies > MAX_REPEAT || min > max {
            return Err(Error::Invalid(format!("repeat counts must be ascending and at most {MAX_REPEAT}")));
        }
        let (nodes, may_be_empty) = match body {
            Body::Expr(expr) => (count_nodes(expr), width(expr).0 == 0),
            Body::StepBack | Body::CharUnless(_) => (1, false),
        };
        self.charge(nodes)?;
        let Some(left) = self.unrolled_left.checked_sub(copies.saturating_sub(1) * nodes) else {
            return self.counted_loop(body, (min, max), greedy, scope);
        };
        self.unrolled_left = left;
        let mut optional = Vec::new();
        for copy in 0..copies {
            if copy >= min {
                optional.push(self.placeholder());
            }
            match max == UNBOUNDED && copy + 1 == copies {
                true => self.one_or_more(body, may_be_empty, greedy, scope)?,
                false => self.body(body, scope)?,
            }
        }
        for head in optional {
            let split = self.split((head + 1, self.here()), greedy, scope.memoize);
            self.patch(head, split);
        }
        Ok(())
    }

    fn one_or_more(
        &mut self,
        body: Body<'e>,
        may_be_empty: bool,
        greedy: bool,
        scope: Scope,
    ) -> Result<(), Error> {
        let head = self.here();
        // An empty iteration can return to a state that is still being explored. That is harmless in the main program,
        // but a subprogram runs again and would then take that state for a failed one.
        let scope = Scope { memoize: scope.memoize && !(may_be_empty && scope.in_subprogram), ..scope };
        let start = may_be_empty.then(|| self.register());
        self.instructions.extend(start.map(Instruction::SavePosition));
        self.body(body, scope)?;
        let exit = self.here() + 2;
        self.instructions.extend(start.map(|start| Instruction::JumpIfAt(start, exit)));
        let split = self.split((head, self.here() + 1), greedy, scope.memoize);
        self.emit(split);
        Ok(())
    }

    fn counted_loop(
        &mut self,
        body: Body<'e>,
        (min, max): (usize, usize),
        greedy: bool,
        scope: Scope,
    ) -> Result<(), Error> {
        let counter = self.register();
        self.emit(Instruction::ResetCounter(counter));
        let head = self.placeholder();
        self.body(body, Scope { memoize: false, ..scope })?;
        self.emit(Instruction::Jump(head));
        let count = if max == UNBOUNDED { min } else { max };
        self.patch(
            head,
            Instruction::Count { counter, min: min as u32, max: count as u32, greedy, exit: self.here() },
        );
        if max == UNBOUNDED { self.repeat(body, (0, UNBOUNDED), greedy, scope) } else { Ok(()) }
    }
}
