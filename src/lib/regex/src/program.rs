//! The instructions that an expression is compiled to.

use crate::class::CharClass;
use fancy_regex::Assertion;
use std::sync::Arc;

/// Index of an instruction.
pub(crate) type Address = u32;
/// Index of a register, which holds a text position or a loop count.
pub(crate) type Register = u32;

/// Every program has [`Instruction::Fail`] at this address.
pub(crate) const FAIL: Address = 0;
pub(crate) const START: Address = 1;

#[derive(Debug)]
pub(crate) enum Instruction {
    Fail,
    /// Ends the program or a subprogram successfully.
    Match,
    Char(char),
    Class(Arc<CharClass>),
    Assert(Assertion),
    /// Moves one character back, for look-behind.
    StepBack,
    Jump(Address),
    /// Tries `first`, then `second`. `memo` numbers the splits whose outcome depends on the text position alone.
    Split {
        first: Address,
        second: Address,
        memo: Option<u32>,
    },
    SavePosition(Register),
    /// Jumps if the position equals the register: ends a loop after an empty iteration, or completes a look-behind.
    JumpIfAt(Register, Address),
    ResetCounter(Register),
    /// Head of a counted loop, whose body follows.
    Count {
        counter: Register,
        min: u32,
        max: u32,
        greedy: bool,
        exit: Address,
    },
    /// Stores the text from `start` to the current position in the register pair of a group.
    Capture {
        start: Register,
        group: Register,
    },
    Backreference {
        group: Register,
        ignore_case: bool,
    },
    GroupIsSet(Register),
    /// Runs the following instructions up to their `Match` and never backtracks into them. `consume` keeps the position
    /// that they reach (atomic groups); otherwise it is restored (look-around).
    Subprogram {
        consume: bool,
        matched: Address,
        failed: Address,
    },
}

#[derive(Debug)]
pub(crate) struct Program {
    pub(crate) instructions: Box<[Instruction]>,
    pub(crate) registers: usize,
    pub(crate) memo_slots: usize,
    /// The register pair of the first group, if a search returns that group instead of the whole match.
    pub(crate) first_group: Option<Register>,
    /// `None` = a match may start anywhere.
    pub(crate) first_chars: Option<FirstChars>,
}

/// The characters with which a match can begin, other than at the start of the text.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct FirstChars {
    ascii: u128,
    non_ascii: bool,
}

impl FirstChars {
    pub(crate) fn of(instructions: &[Instruction]) -> Option<FirstChars> {
        let mut first = FirstChars::default();
        let (mut pending, mut visited) = (vec![START], vec![false; instructions.len()]);
        while let Some(address) = pending.pop() {
            if std::mem::replace(&mut visited[address as usize], true) {
                continue;
            }
            match &instructions[address as usize] {
                Instruction::Fail | Instruction::Assert(Assertion::StartText) => {}
                Instruction::Char(c) if c.is_ascii() => first.ascii |= 1 << u32::from(*c),
                Instruction::Char(_) => first.non_ascii = true,
                Instruction::Class(class) => {
                    first.ascii |= class.ascii();
                    first.non_ascii |= class.has_non_ascii();
                }
                Instruction::Jump(target) => pending.push(*target),
                Instruction::Split { first, second, .. } => pending.extend([first, second]),
                Instruction::JumpIfAt(_, other) | Instruction::Count { exit: other, .. } => {
                    pending.extend([address + 1, *other]);
                }
                Instruction::Subprogram { consume: false, matched, failed } => {
                    pending.extend([matched, failed]);
                }
                Instruction::Assert(_)
                | Instruction::SavePosition(_)
                | Instruction::ResetCounter(_)
                | Instruction::Capture { .. }
                | Instruction::GroupIsSet(_) => pending.push(address + 1),
                Instruction::Match
                | Instruction::StepBack
                | Instruction::Backreference { .. }
                | Instruction::Subprogram { consume: true, .. } => return None,
            }
        }
        Some(first)
    }

    /// Whether a match can begin at this byte of UTF-8. Continuation bytes never qualify.
    #[inline]
    pub(crate) fn allows(self, byte: u8) -> bool {
        if byte.is_ascii() { self.ascii >> byte & 1 == 1 } else { self.non_ascii && byte >= 0xC0 }
    }
}
