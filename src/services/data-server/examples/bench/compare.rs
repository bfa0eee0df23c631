//! Compares the rates of two builds that were measured alternately on the same machine.

use crate::report::{Report, percentile};

/// Prints the median of each rate for both builds, and the ratio of this build to the baseline.
pub(crate) fn print(baseline: &[Report], current: &[Report]) {
    println!(
        "\n| rate, median of {} rounds | baseline | this build | ratio |\n|---|---|---|---|",
        current.len()
    );
    for (label, _) in current.first().map_or(&[][..], |report| &report.rates) {
        let (baseline_rate, current_rate) = (median(baseline, label), median(current, label));
        println!(
            "| {label} | {baseline_rate:.0} | {current_rate:.0} | {:.2} |",
            current_rate / baseline_rate
        );
    }
}

fn median(reports: &[Report], label: &str) -> f64 {
    let rates = reports.iter().flat_map(|report| &report.rates).filter(|(name, _)| *name == label);
    percentile(&rates.map(|(_, rate)| *rate).collect::<Vec<_>>(), 50.0)
}
