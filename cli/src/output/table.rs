//! Tables of text, with columns as wide as their longest cell.

use std::fmt::{self, Write as _};

use anstyle::Style;

use super::text::visible;

/// A table with a head.
pub(crate) struct Table {
    rows: Vec<Vec<String>>,
}

/// The width of a column at most. One huge key would widen all rows, and the formatter panics beyond 65,535.
const MAX_WIDTH: usize = 128;

/// The style of heads.
const HEAD: Style = Style::new().bold();

impl Table {
    /// Creates a table with these heads.
    pub(crate) fn new<const N: usize>(head: [&str; N]) -> Self {
        Self { rows: vec![head.map(str::to_owned).to_vec()] }
    }

    /// Adds a row.
    pub(crate) fn add<const N: usize>(&mut self, row: [String; N]) {
        self.rows.push(row.map(|cell| visible(&cell)).to_vec());
    }

    /// Adds a line that runs across the columns.
    pub(crate) fn add_line(&mut self, line: &str) {
        self.rows.push(vec![visible(line)]);
    }

    fn width(&self, column: usize) -> usize {
        let cells = self.rows.iter().filter(|row| row.len() > 1).filter_map(|row| row.get(column));
        cells.map(|cell| cell.chars().count()).max().unwrap_or_default().min(MAX_WIDTH)
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let widths: Vec<_> = (0..self.rows[0].len()).map(|column| self.width(column)).collect();
        for (number, row) in self.rows.iter().enumerate() {
            let mut line = String::new();
            for (cell, width) in row.iter().zip(&widths) {
                write!(line, "{cell:<width$}  ")?;
            }
            let line = line.trim_end();
            if number == 0 { writeln!(f, "{HEAD}{line}{HEAD:#}")? } else { writeln!(f, "{line}")? }
        }
        Ok(())
    }
}
