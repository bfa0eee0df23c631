//! Chooses a size for a new widget that leaves no hole in the grid.

const COLUMNS: usize = 12;
/// The smallest width and height to which a widget is reduced.
const MIN_SIDE: u32 = 3;
/// The smallest height of a new row, so that a graph can be added to it.
const MIN_ROW_HEIGHT: u32 = 4;

/// Places widgets as a CSS grid does.
#[derive(Default)]
struct Grid {
    /// The first free row of each column.
    bottoms: [u32; COLUMNS],
    row: u32,
    column: usize,
}

impl Grid {
    /// Advances to the next gap of at least `width` columns, and returns its width.
    fn seek(&mut self, width: u32) -> u32 {
        loop {
            let gap =
                self.bottoms[self.column..].iter().take_while(|bottom| **bottom <= self.row).count() as u32;
            if gap >= width {
                return gap;
            }
            (self.row, self.column) =
                if self.column < COLUMNS { (self.row, self.column + 1) } else { (self.row + 1, 0) };
        }
    }

    fn place(&mut self, (width, height): (u32, u32)) {
        let [width, height] = [width, height].map(|side| side.min(COLUMNS as u32));
        self.seek(width);
        self.bottoms[self.column..][..width as usize].fill(self.row + height);
        self.column += width as usize;
    }
}

/// Returns the size closest to `preferred` that fits the gap after widgets of these sizes.
pub fn fit(sizes: impl IntoIterator<Item = (u32, u32)>, preferred: (u32, u32)) -> (u32, u32) {
    let mut grid = Grid::default();
    for size in sizes {
        grid.place(size);
    }
    let gap = grid.seek(MIN_SIDE);
    let depth = grid.bottoms.into_iter().max().unwrap_or(0).saturating_sub(grid.row);
    let width = if gap < preferred.0 + MIN_SIDE { gap } else { preferred.0 };
    (width, if depth >= MIN_SIDE { depth } else { preferred.1.max(MIN_ROW_HEIGHT) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::widgets::definition::TYPES;

    #[test]
    fn any_four_types_fill_rows_of_one_height() {
        for combination in 0..TYPES.len().pow(4) {
            let (mut sizes, mut column) = (Vec::<(u32, u32)>::new(), 0);
            for place in 0..4 {
                let size = fit(sizes.clone(), TYPES[combination / TYPES.len().pow(place) % TYPES.len()].size);
                assert!(column + size.0 <= 12, "{size:?} after {sizes:?}");
                assert!(column == 0 || sizes.last().unwrap().1 == size.1, "{size:?} after {sizes:?}");
                column = (column + size.0) % 12;
                sizes.push(size);
            }
        }
    }

    #[test]
    fn fills_the_gaps_of_a_custom_layout() {
        assert_eq!(fit([(8, 8), (4, 3)], (3, 3)), (4, 5));
        assert_eq!(fit([(11, 2)], (6, 6)), (6, 6));
    }
}
