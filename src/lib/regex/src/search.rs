//! Backtracking search that counts its steps.

use crate::program::{Address, Instruction, Program, Register, START};
use fancy_regex::Assertion;
use std::ops::Range;

/// Entries of the backtracking stack and of the undo log. `.*` needs one for each character of a text of up to 1 MiB.
const MAX_STACK: usize = 2 << 20;
/// Memoized states, at two bits each.
const MAX_MEMO_STATES: usize = 128 << 20;
const UNSET: u32 = u32::MAX;

/// Returns the first match, if any (the outer `None` = a limit was reached), and the steps taken.
pub(crate) fn find(program: &Program, text: &str, max_steps: u64) -> (Option<Option<Range<usize>>>, u64) {
    if u32::try_from(text.len() + 1).is_err() {
        return (None, 0);
    }
    // Most searches end before the memo would pay for its allocation.
    let states = program.memo_slots.saturating_mul(text.len() + 1);
    let memo_after =
        if states <= MAX_MEMO_STATES { (64 + text.len() + states / 32) as u64 } else { u64::MAX };
    let mut search = Search {
        program,
        text,
        trailing_newlines: [&['\n'][..], &['\n', '\r']].map(|ends| text.trim_end_matches(ends).len()),
        registers: vec![UNSET; program.registers],
        stack: Vec::new(),
        undo: Vec::new(),
        path: Vec::new(),
        memo: Memo::default(),
        memo_after,
        steps: 0,
        max_steps,
    };
    match search.all_starts() {
        Ok(found) => (Some(found), search.steps),
        Err(LimitReached) => (None, search.steps),
    }
}

struct LimitReached;

/// An alternative to try when the current path fails.
struct Branch {
    address: Address,
    position: u32,
    undo: u32,
    path: u32,
}

/// What is known about each pair of a split and a text position.
#[derive(Default)]
struct Memo(Vec<u64>);

impl Memo {
    const NEW: u64 = 0;
    /// Failed, or still being explored.
    const VISITED: u64 = 1;
    /// Leads to the end of its look-ahead.
    const MATCHES: u64 = 2;

    fn get(&self, state: usize) -> u64 {
        self.0[state / 32] >> (state % 32 * 2) & 3
    }

    fn set(&mut self, state: usize, value: u64) {
        let (word, shift) = (&mut self.0[state / 32], state % 32 * 2);
        *word = *word & !(3 << shift) | value << shift;
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Main,
    LookAround,
    Atomic,
}

struct Search<'a> {
    program: &'a Program,
    text: &'a str,
    /// Where the line feeds at the end of the text begin, and where the line feeds and carriage returns do.
    trailing_newlines: [usize; 2],
    registers: Vec<u32>,
    stack: Vec<Branch>,
    /// Earlier values of registers.
    undo: Vec<(Register, u32)>,
    /// Memoized states on the current path through subprograms. They have not failed if the subprogram matches.
    path: Vec<u32>,
    memo: Memo,
    memo_after: u64,
    steps: u64,
    max_steps: u64,
}

impl Search<'_> {
    fn all_starts(&mut self) -> Result<Option<Range<usize>>, LimitReached> {
        let bytes = self.text.as_bytes();
        let mut start = 0;
        loop {
            if let Some(end) = self.run(START, start, Mode::Main)? {
                return Ok(Some(match self.program.first_group {
                    None => start..end,
                    Some(group) if self.load(group) == UNSET => start..start,
                    Some(group) => self.load(group) as usize..self.load(group + 1) as usize,
                }));
            }
            let next = match self.program.first_chars {
                Some(first) => (start + 1..bytes.len()).find(|at| first.allows(bytes[*at])),
                None => self.char_at(start).map(|c| start + c.len_utf8()),
            };
            let Some(next) = next else { return Ok(None) };
            start = next;
        }
    }

    /// Runs up to the next `Match` and returns the position there.
    fn run(
        &mut self,
        mut address: Address,
        mut position: usize,
        mode: Mode,
    ) -> Result<Option<usize>, LimitReached> {
        let program = self.program;
        let (stack, undo, path) = (self.stack.len(), self.undo.len(), self.path.len());
        loop {
            self.steps += 1;
            if self.steps > self.max_steps {
                return Err(LimitReached);
            }
            let next = address + 1;
            let advance = |c: char| (next, position + c.len_utf8());
            let target = match &program.instructions[address as usize] {
                Instruction::Fail => None,
                Instruction::Match => break,
                Instruction::Char(wanted) => self.char_at(position).filter(|c| c == wanted).map(advance),
                Instruction::Class(class) => {
                    self.char_at(position).filter(|c| class.contains(*c)).map(advance)
                }
                Instruction::Assert(assertion) => {
                    self.holds(*assertion, position).then_some((next, position))
                }
                Instruction::StepBack => self.char_before(position).map(|c| (next, position - c.len_utf8())),
                Instruction::Jump(target) => Some((*target, position)),
                Instruction::Split { first, second, memo } => {
                    match memo.map_or(Memo::NEW, |slot| self.visit(slot, position, mode)) {
                        Memo::NEW => Some(self.branch(*first, *second, position)?),
                        Memo::MATCHES => break,
                        _ => None,
                    }
                }
                Instruction::SavePosition(register) => {
                    self.store(*register, position as u32)?;
                    Some((next, position))
                }
                Instruction::JumpIfAt(register, target) => {
                    Some((if self.load(*register) == position as u32 { *target } else { next }, position))
                }
                Instruction::ResetCounter(counter) => {
                    self.store(*counter, 0)?;
                    Some((next, position))
                }
                Instruction::Count { counter, min, max, greedy, exit } => {
                    let count = self.load(*counter);
                    self.store(*counter, count + 1)?;
                    Some(match greedy {
                        _ if count < *min => (next, position),
                        _ if count >= *max => (*exit, position),
                        true => self.branch(next, *exit, position)?,
                        false => self.branch(*exit, next, position)?,
                    })
                }
                Instruction::Capture { start, group } => {
                    self.store(*group, self.load(*start))?;
                    self.store(*group + 1, position as u32)?;
                    Some((next, position))
                }
                Instruction::Backreference { group, ignore_case } => {
                    self.backreference(*group, *ignore_case, position).map(|end| (next, end))
                }
                Instruction::GroupIsSet(group) => (self.load(*group) != UNSET).then_some((next, position)),
                Instruction::Subprogram { consume, matched, failed } => {
                    let mode = if *consume { Mode::Atomic } else { Mode::LookAround };
                    Some(match self.run(next, position, mode)? {
                        Some(end) => (*matched, if *consume { end } else { position }),
                        None => (*failed, position),
                    })
                }
            };
            if let Some(target) = target {
                (address, position) = target;
                continue;
            }
            let Some(branch) = (self.stack.len() > stack).then(|| self.stack.pop()).flatten() else {
                self.roll_back(undo, path);
                return Ok(None);
            };
            self.roll_back(branch.undo as usize, branch.path as usize);
            (address, position) = (branch.address, branch.position as usize);
        }
        self.stack.truncate(stack);
        // An atomic group must run again to find its end; a look-ahead only needs to know that it matches.
        let outcome = if mode == Mode::LookAround { Memo::MATCHES } else { Memo::NEW };
        for state in self.path.drain(path..) {
            self.memo.set(state as usize, outcome);
        }
        Ok(Some(position))
    }

    /// Marks a state as visited and returns what was known about it before.
    fn visit(&mut self, slot: u32, position: usize, mode: Mode) -> u64 {
        if self.steps < self.memo_after {
            return Memo::NEW;
        }
        let slots = self.program.memo_slots;
        if self.memo.0.is_empty() {
            self.memo.0 = vec![0; (slots * (self.text.len() + 1)).div_ceil(32)];
        }
        let state = position * slots + slot as usize;
        let known = self.memo.get(state);
        if known == Memo::NEW {
            self.memo.set(state, Memo::VISITED);
            if mode != Mode::Main {
                self.path.push(state as u32);
            }
        }
        known
    }

    fn branch(
        &mut self,
        first: Address,
        second: Address,
        position: usize,
    ) -> Result<(Address, usize), LimitReached> {
        if self.stack.len().max(self.path.len()) >= MAX_STACK {
            return Err(LimitReached);
        }
        let (undo, path) = (self.undo.len() as u32, self.path.len() as u32);
        self.stack.push(Branch { address: second, position: position as u32, undo, path });
        Ok((first, position))
    }

    fn load(&self, register: Register) -> u32 {
        self.registers[register as usize]
    }

    fn store(&mut self, register: Register, value: u32) -> Result<(), LimitReached> {
        if self.undo.len() >= 2 * MAX_STACK {
            return Err(LimitReached);
        }
        self.undo.push((register, std::mem::replace(&mut self.registers[register as usize], value)));
        Ok(())
    }

    fn roll_back(&mut self, undo: usize, path: usize) {
        while self.undo.len() > undo
            && let Some((register, value)) = self.undo.pop()
        {
            self.registers[register as usize] = value;
        }
        self.path.truncate(path);
    }

    /// Returns the position after a repetition of the group's text.
    fn backreference(&mut self, group: Register, ignore_case: bool, mut position: usize) -> Option<usize> {
        let captured = self.text.get(self.load(group) as usize..self.load(group + 1) as usize)?;
        for wanted in captured.chars() {
            self.steps += 1;
            let is_same =
                |c: &char| *c == wanted || (ignore_case && c.to_lowercase().eq(wanted.to_lowercase()));
            position += self.char_at(position).filter(is_same)?.len_utf8();
        }
        Some(position)
    }

    #[inline]
    fn char_at(&self, position: usize) -> Option<char> {
        match *self.text.as_bytes().get(position)? {
            byte if byte.is_ascii() => Some(byte.into()),
            _ => self.text.get(position..)?.chars().next(),
        }
    }

    fn char_before(&self, position: usize) -> Option<char> {
        self.text.get(..position)?.chars().next_back()
    }

    fn holds(&self, assertion: Assertion, position: usize) -> bool {
        let (before, after) = (self.char_before(position), self.char_at(position));
        let is_word = |c: Option<char>| match c {
            Some(c) if c.is_ascii() => c.is_ascii_alphanumeric() || c == '_',
            other => other.is_some_and(regex_syntax::is_word_character),
        };
        let is_break = |c: Option<char>, crlf: bool| c.is_none_or(|c| c == '\n' || (crlf && c == '\r'));
        let splits_crlf = |crlf: bool| crlf && (before, after) == (Some('\r'), Some('\n'));
        match assertion {
            Assertion::StartText => before.is_none(),
            Assertion::EndText => after.is_none(),
            Assertion::EndTextIgnoreTrailingNewlines { crlf } => {
                position >= self.trailing_newlines[usize::from(crlf)]
            }
            Assertion::StartLine { crlf } | Assertion::StartLineOniguruma { crlf } => {
                is_break(before, crlf) && !splits_crlf(crlf)
            }
            Assertion::EndLine { crlf } => is_break(after, crlf) && !splits_crlf(crlf),
            Assertion::WordBoundary => is_word(before) != is_word(after),
            Assertion::NotWordBoundary => is_word(before) == is_word(after),
            Assertion::LeftWordBoundary => !is_word(before) && is_word(after),
            Assertion::RightWordBoundary => is_word(before) && !is_word(after),
            Assertion::LeftWordHalfBoundary => !is_word(before),
            Assertion::RightWordHalfBoundary => !is_word(after),
        }
    }
}
