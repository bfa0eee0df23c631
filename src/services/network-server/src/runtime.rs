//! The parts that every source of checks needs: its connections to the data servers, its assigned checks, and their
//! schedule.

pub(crate) mod checks;
pub(crate) mod connections;
pub(crate) mod routes;
pub mod scheduler;
