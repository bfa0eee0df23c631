//! The parts that every source of checks needs: its assigned checks, and their schedule.

pub(crate) mod checks;
pub mod scheduler;
