//! `make cases`: runs this crate's semantic test vectors, or those in the directory `ELPIS_CASES`.
#![allow(clippy::unwrap_used, clippy::expect_used)] // a malformed vector file aborts the run

#[path = "../tests/vectors/run.rs"]
mod run;

use std::path::PathBuf;
use std::process::ExitCode;

fn main() -> ExitCode {
    let default_dir = || concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cases").into();
    let dir = std::env::var_os("ELPIS_CASES").map_or_else(default_dir, PathBuf::from);
    let run::Tally { passed, failed, skipped } = run::run_all(&dir);
    skipped.iter().for_each(|text| println!("skipped {text}"));
    failed.iter().for_each(|text| println!("failed {text}"));
    println!("{passed} passed, {} failed, {} skipped", failed.len(), skipped.len());
    if failed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
