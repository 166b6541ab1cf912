//! A comparison as a chart: a panel of bars for each figure, which all begin at zero.

use std::path::Path;

use anyhow::Result;
use plotters::prelude::*;

use super::{Comparison, Role, Row, count, time};

/// A heading, its figure, and the figure as text.
type Panel = (&'static str, fn(&Row) -> f64, fn(f64) -> String);

const PANELS: [Panel; 3] = [
    ("calls per second (more is better)", |row| row.per_second, count),
    ("longest call (less is better)", |row| row.longest, time),
    ("fairness (1 is even)", |row| row.fairness, |share| format!("{share:.2}")),
];

const LEFT: i32 = 220;
const TOP: i32 = 84;
const PANEL: i32 = 230;
const LONGEST_BAR: f64 = 145.0;
const ROW: i32 = 28;

pub(super) fn draw(file: &Path, comparison: &Comparison) -> Result<()> {
    let shown = shown_rows(&comparison.rows);
    let rows = || shown.iter().copied().zip((TOP..).step_by(ROW as usize));
    let height = TOP + ROW * i32::try_from(shown.len())? + 12;
    let size = ((LEFT + 3 * PANEL).try_into()?, height.try_into()?);
    let area = SVGBackend::new(file, size).into_drawing_area();
    area.fill(&WHITE)?;
    let write = |text: &str, at, size: i32| {
        area.draw_text(text, &("sans-serif", size).into_font().color(&RGBColor(33, 37, 41)), at)
    };
    write(&comparison.title, (20, 20), 22)?;
    for (row, y) in rows() {
        write(&row.subject, (20, y + 4), 16)?;
    }
    for ((heading, figure, text), x) in PANELS.into_iter().zip((LEFT..).step_by(PANEL as usize)) {
        write(heading, (x, TOP - 24), 15)?;
        let most = shown.iter().copied().map(figure).fold(f64::MIN_POSITIVE, f64::max);
        for (row, y) in rows() {
            let end = x + (figure(row) / most * LONGEST_BAR).ceil() as i32;
            let colour = if row.role == Role::Own {
                RGBColor(56, 108, 176)
            } else {
                RGBColor(190, 197, 205)
            };
            area.draw(&Rectangle::new([(x, y), (end, y + 18)], colour.filled()))?;
            write(&text(figure(row)), (end + 6, y + 4), 15)?;
        }
    }
    Ok(area.present()?)
}

/// Returns tairlock and the other libraries.
///
/// A chart has no legend, so a reader would take a baseline among libraries for one of them.
fn shown_rows(rows: &[Row]) -> Vec<&Row> {
    rows.iter().filter(|row| [Role::Own, Role::OtherLibrary].contains(&row.role)).collect()
}
