//! The p99 of calls that arrive at random against their load, with a panel for each service.

use std::path::Path;

use anyhow::Result;
use plotters::{
    coord::Shift,
    element::DashedPathElement,
    prelude::*,
    style::text_anchor::{HPos, Pos, VPos},
};

use super::{Curve, Curves, count};
use crate::subjects::{Setting, Subject};

type Area<'a> = DrawingArea<SVGBackend<'a>, Shift>;
type Pixel = (i32, i32);

const TITLE: &str = "Calls that arrive at random: the 99th percentile of latency (less is better)";
const NOTES: [&str; 2] = [
    "4 instances, at a round trip of 0.5 ms. A lock's latency excludes the work under it.",
    "Tuned: polls each millisecond, with TCP_NODELAY. Fails: 1 % of the calls or more are not served in time.",
];

const PANEL_WIDTH: u32 = 455;
const HEIGHT: u32 = 580;
const LEFT: i32 = 75;
const RIGHT: i32 = 425;
/// The height of a load that a subject cannot carry.
const TOP: i32 = 125;
/// The height of 1 ms.
const BOTTOM: i32 = 395;
const DECADE: f64 = 72.0;
const LEGEND_TOP: i32 = 462;
const LEGEND_ROWS: i32 = 5;

pub(super) fn draw(file: &Path, services: &[Curves]) -> Result<()> {
    let panels: Vec<_> =
        services.iter().filter_map(|service| Some((service.panel.as_ref()?, service))).collect();
    if panels.is_empty() {
        return Ok(());
    }
    // The title needs the width of two panels.
    let columns = panels.len().max(2);
    let size = (PANEL_WIDTH * u32::try_from(columns)?, HEIGHT);
    let area = SVGBackend::new(file, size).into_drawing_area();
    area.fill(&WHITE)?;
    write(&area, TITLE, (20, 26), 22, HPos::Left)?;
    for (note, y) in NOTES.into_iter().zip([50, 67]) {
        write(&area, note, (20, y), 15, HPos::Left)?;
    }
    for (panel, (heading, service)) in area.split_evenly((1, columns)).iter().zip(panels) {
        write(panel, heading, (LEFT, TOP - 24), 18, HPos::Left)?;
        draw_panel(panel, service)?;
    }
    Ok(area.present()?)
}

fn draw_panel(area: &Area, service: &Curves) -> Result<()> {
    let highest = service.loads.last().copied().unwrap_or(1).next_multiple_of(1_000);
    let x = |load: u32| LEFT + (RIGHT - LEFT) * load as i32 / highest as i32;
    let levels =
        [(1e-3, "1 ms"), (1e-2, "10 ms"), (0.1, "100 ms"), (1.0, "1 s"), (f64::INFINITY, "fails")];
    for (seconds, label) in levels {
        let y = height(seconds);
        area.draw(&PathElement::new([(LEFT, y), (RIGHT, y)], RGBColor(222, 226, 230)))?;
        write(area, label, (LEFT - 8, y), 15, HPos::Right)?;
    }
    for load in (0..=4).map(|quarter| highest * quarter / 4) {
        write(area, &count(load.into()), (x(load), BOTTOM + 16), 15, HPos::Center)?;
    }
    write(area, "calls per second", (x(highest / 2), BOTTOM + 36), 15, HPos::Center)?;

    let shown = service.curves.iter().filter(|curve| !curve.is_other_revision());
    for (curve, index) in shown.zip(0..) {
        let points = curve.points.iter().map(|(&load, point)| (x(load), height(point.p99())));
        draw_line(area, curve.subject, points.clone().collect())?;
        for point in points {
            area.draw(&Circle::new(point, 3, colour(curve.subject).filled()))?;
        }
        draw_legend(area, curve, index)?;
    }
    Ok(())
}

/// Returns the height of a time on the logarithmic axis.
fn height(seconds: f64) -> i32 {
    let decades = (seconds * 1e3).log10().max(0.0);
    TOP.max(BOTTOM - (decades * DECADE).round() as i32)
}

fn draw_legend(area: &Area, curve: &Curve, index: i32) -> Result<()> {
    let column = index / LEGEND_ROWS;
    // The second column begins a row lower, so that both settings of a library share a row.
    let row = index % LEGEND_ROWS + column;
    let x = 30 + column * 200;
    let y = LEGEND_TOP + row * 22;
    draw_line(area, curve.subject, vec![(x, y), (x + 26, y)])?;
    write(area, &curve.name, (x + 33, y), 15, HPos::Left)
}

fn draw_line(area: &Area, subject: Subject, points: Vec<Pixel>) -> Result<()> {
    let style = colour(subject).stroke_width(if subject.is_own() { 4 } else { 2 });
    if subject.setting() == Some(Setting::Defaults) {
        area.draw(&DashedPathElement::new(points, 6, 4, style))?;
    } else {
        area.draw(&PathElement::new(points, style))?;
    }
    Ok(())
}

fn colour(subject: Subject) -> RGBColor {
    match subject {
        Subject::Rslock(_) => RGBColor(213, 94, 0),
        Subject::Rlock(_) => RGBColor(0, 158, 115),
        Subject::AsyncRedisLock(_) => RGBColor(204, 121, 167),
        Subject::Distkit(_) => RGBColor(230, 159, 0),
        _ if subject.is_own() => RGBColor(56, 108, 176),
        _ => RGBColor(108, 117, 125),
    }
}

fn write(area: &Area, text: &str, at: Pixel, size: i32, anchor: HPos) -> Result<()> {
    let font = ("sans-serif", size).into_font().color(&RGBColor(33, 37, 41));
    Ok(area.draw_text(text, &font.pos(Pos::new(anchor, VPos::Center)), at)?)
}
