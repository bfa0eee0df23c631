//! Report that compares measured results with their targets.

use anyhow::{Context, Result};
use serde_json::{Value, json};
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

#[derive(Debug, Default)]
pub(crate) struct Report {
    rows: Vec<(String, String, String, bool)>,
    elapsed: Duration,
    /// Rates to compare with those of another build. Higher is better.
    #[allow(dead_code)] // only `make bench` compares rates
    pub(crate) rates: Vec<(&'static str, f64)>,
}

impl Report {
    /// Adds a row to the table and prints it immediately.
    pub(crate) fn add_row(
        &mut self,
        label: impl Into<String>,
        target: &str,
        result: impl Into<String>,
        passed: bool,
    ) {
        let (label, result) = (label.into(), result.into());
        println!("{} {label}: {result} (target {target})", if passed { "GOOD  " } else { "MISSED" });
        self.rows.push((label, target.to_owned(), result, passed));
    }

    /// Prints the table and writes it as JSON if a path is given. The returned exit code indicates whether
    /// every target was met.
    pub(crate) fn close(mut self, elapsed: Duration, json: Option<&Path>) -> Result<ExitCode> {
        self.finish(elapsed);
        if let Some(path) = json {
            std::fs::write(path, serde_json::to_vec_pretty(&self.to_json())?)
                .with_context(|| format!("cannot write {}", path.display()))?;
        }
        Ok(if self.all_passed() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }

    fn finish(&mut self, elapsed: Duration) {
        self.elapsed = elapsed;
        println!("\n| measurement | target | result | |\n|---|---|---|---|");
        for (label, target, result, passed) in &self.rows {
            println!("| {label} | {target} | {result} | {} |", if *passed { "good" } else { "MISSED" });
        }
        println!("\n{} in {:.0} s", if self.all_passed() { "GOOD" } else { "MISSED" }, elapsed.as_secs_f64());
    }

    fn all_passed(&self) -> bool {
        !self.rows.is_empty() && self.rows.iter().all(|row| row.3)
    }

    fn to_json(&self) -> Value {
        let rows: Vec<Value> = self
            .rows
            .iter()
            .map(|(label, target, result, passed)| json!({ "what": label, "bar": target, "result": result, "good": passed }))
            .collect();
        json!({ "good": self.all_passed(), "seconds": self.elapsed.as_secs(), "rows": rows })
    }
}

/// Returns the nearest-rank percentile of `values`, or 0 if there are none.
pub(crate) fn percentile(values: &[f64], percent: f64) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    let rank = (percent / 100.0 * sorted.len() as f64).ceil() as usize;
    sorted.get(rank.clamp(1, sorted.len().max(1)) - 1).copied().unwrap_or(0.0)
}

/// Formats a distribution of seconds, for example "p50 1.20, p95 1.70, p99 1.75, max 1.80 s (n=100)".
pub(crate) fn format_percentiles(values: &[f64]) -> String {
    format!(
        "p50 {:.2}, p95 {:.2}, p99 {:.2}, max {:.2} s (n={})",
        percentile(values, 50.0),
        percentile(values, 95.0),
        percentile(values, 99.0),
        percentile(values, 100.0),
        values.len()
    )
}
