//! Clips and simplifies the lines of a chart. Points are fractions of the plot area.

pub(super) type Position = (f64, f64);

/// The number of vertical strips in which points are merged; each is about half a point wide.
const RESOLUTION: f64 = 1000.0;

/// Returns the parts of a line that are within the unit square.
pub(super) fn clip(points: &[Position]) -> Vec<Vec<Position>> {
    if let [point] = *points {
        return clip_segment(point, point).map(|_| vec![point]).into_iter().collect();
    }
    let mut parts: Vec<Vec<Position>> = Vec::new();
    for (from, to) in points.windows(2).filter_map(|pair| clip_segment(pair[0], pair[1])) {
        match parts.last_mut() {
            Some(part) if part.last() == Some(&from) => part.push(to),
            _ => parts.push(vec![from, to]),
        }
    }
    parts
}

/// The Liang-Barsky algorithm. Ends within the unit square are returned unchanged.
fn clip_segment(from: Position, to: Position) -> Option<(Position, Position)> {
    let (mut enter, mut leave) = (0.0_f64, 1.0_f64);
    for (start, delta) in [(from.0, to.0 - from.0), (from.1, to.1 - from.1)] {
        if delta != 0.0 {
            let (at_zero, at_one) = (-start / delta, (1.0 - start) / delta);
            enter = enter.max(at_zero.min(at_one));
            leave = leave.min(at_zero.max(at_one));
        } else if !(0.0..=1.0).contains(&start) {
            return None;
        }
    }
    let at = |t: f64| (from.0 * (1.0 - t) + to.0 * t, from.1 * (1.0 - t) + to.1 * t);
    (enter <= leave).then(|| (at(enter), at(leave)))
}

/// Keeps the first, lowest, highest and last point in each strip, so that peaks remain visible.
pub(super) fn simplify(points: &[Position]) -> Vec<Position> {
    let mut kept = Vec::new();
    for strip in points.chunk_by(|a, b| (a.0 * RESOLUTION).floor() == (b.0 * RESOLUTION).floor()) {
        let by_height = |a: &usize, b: &usize| strip[*a].1.total_cmp(&strip[*b].1);
        let lowest = (0..strip.len()).min_by(by_height).unwrap_or(0);
        let highest = (0..strip.len()).max_by(by_height).unwrap_or(0);
        kept.extend([0, lowest.min(highest), lowest.max(highest), strip.len() - 1].map(|index| strip[index]));
    }
    kept.dedup();
    kept
}
