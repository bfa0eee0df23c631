//! Compares the rates of two builds that were measured alternately on the same machine.

use crate::report::{Report, percentile};

/// Prints the median of each rate for both builds, and the ratio of this build to the baseline.
pub(crate) fn print(theirs: &[Report], ours: &[Report]) {
    println!(
        "\n| rate, median of {} rounds | baseline | this build | ratio |\n|---|---|---|---|",
        ours.len()
    );
    for (what, _) in ours.first().map_or(&[][..], |report| &report.rates) {
        let (before, now) = (median(theirs, what), median(ours, what));
        println!("| {what} | {before:.0} | {now:.0} | {:.2} |", now / before);
    }
}

fn median(reports: &[Report], what: &str) -> f64 {
    let rates = reports.iter().flat_map(|report| &report.rates).filter(|(name, _)| *name == what);
    percentile(&rates.map(|(_, rate)| *rate).collect::<Vec<_>>(), 50.0)
}
