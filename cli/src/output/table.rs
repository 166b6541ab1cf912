//! Tables of text, with columns as wide as their longest cell.

use std::fmt::{self, Write as _};

use anstyle::Style;

use super::text::visible;

/// A table with a head.
pub(crate) struct Table {
    rows: Vec<Vec<String>>,
}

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

    fn width(&self, column: usize) -> usize {
        let cells = self.rows.iter().filter_map(|row| row.get(column));
        cells.map(|cell| cell.chars().count()).max().unwrap_or_default()
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, row) in self.rows.iter().enumerate() {
            let mut line = String::new();
            for (column, cell) in row.iter().enumerate() {
                write!(line, "{cell:<width$}  ", width = self.width(column))?;
            }
            let line = line.trim_end();
            if number == 0 { writeln!(f, "{HEAD}{line}{HEAD:#}")? } else { writeln!(f, "{line}")? }
        }
        Ok(())
    }
}
