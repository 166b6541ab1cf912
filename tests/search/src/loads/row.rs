//! [`Row`]: a load's line of the table, and the limits that it must keep.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::{
    figures::Figures,
    fleet::Fleet,
    load::{Load, Subject, Target},
};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Row {
    pub name: String,
    #[serde(flatten)]
    pub figures: Figures,
    /// The figures of the bare loop, for a load with a target.
    #[serde(skip)]
    pub bare: Option<Figures>,
}

impl Row {
    pub const HEADER: &str = "\
        | load | p50, ms | p99, ms | updates/s | failed | smallest share | bodies | commands | bare p99, failed |\n\
        |---|--:|--:|--:|--:|--:|--:|--:|--:|";

    pub fn measure(name: &str, load: &Load, seeds: Range<u64>) -> Self {
        let seeds = seeds.start * load.repeats..seeds.end * load.repeats;
        let measure = |load: &Load| {
            let runs: Vec<_> = seeds.clone().map(|seed| Fleet::play(load.clone(), seed)).collect();
            Figures::of(load, &runs)
        };
        let bare = load.clone().subject(Subject::Bare);
        let bare = load.target.map(|_| measure(&bare));
        Self { name: name.into(), figures: measure(load), bare }
    }

    /// Returns the limits that the row breaks, beside the figures of the baseline.
    pub fn objections(&self, load: &Load, before: &Figures) -> Vec<&'static str> {
        let now = &self.figures;
        let misses_target = load.target.zip(self.bare).is_some_and(|(target, bare)| match target {
            Target::NearBare => now.p99 > 1.5 * bare.p99,
            Target::AtMost(time) => now.p99 > time.as_secs_f64() * 1e3,
            Target::ReliableAsBare => now.failed > bare.failed,
        });
        let has_no_conflicts = load.roles.len() == 1;
        // Eight runs cannot show the spread of rarer failures: in a crowd, the baseline has them on
        // other seeds, and would break its own limit.
        let rare_failures = before.rate * load.lasts.as_secs_f64() / 20_000.0;
        let most_failed = before.most_failed.max(rare_failures);
        let checks = [
            (misses_target, "it misses its target"),
            (now.failed > most_failed, "more calls fail than in the baseline's worst run"),
            (now.p50 > load.p50_factor * before.p50, "p50 is too far above the baseline's"),
            (now.p99 > 1.25 * before.p99, "p99 is too far above the baseline's"),
            (now.rate < 0.9 * before.rate, "the rate is too far below the baseline's"),
            (now.share < 0.5 * before.share, "the smallest share is below half of the baseline's"),
            (has_no_conflicts && now.commands > 1.01 * before.commands, "it needs more commands"),
        ];
        checks.into_iter().filter_map(|(is_broken, text)| is_broken.then_some(text)).collect()
    }

    /// Returns the row in Markdown. Each cell begins with the baseline's figure, if there is one.
    pub fn line(&self, before: Option<&Figures>) -> String {
        let cells = |it: &Figures| {
            [it.p50, it.p99, it.rate, it.failed, it.share, it.bodies, it.commands].map(shown)
        };
        let mut all = cells(&self.figures);
        for (cell, earlier) in all.iter_mut().zip(before.into_iter().flat_map(cells)) {
            *cell = format!("{earlier} → {cell}");
        }
        let bare = self.bare.map(|it| format!("{}, {}", shown(it.p99), shown(it.failed)));
        let bare = bare.unwrap_or_default();
        format!("| {} | {} | {bare} |", self.name, all.join(" | "))
    }
}

fn shown(figure: f64) -> String {
    match figure {
        0.0 | 20.0.. => format!("{figure:.0}"),
        2.0.. => format!("{figure:.1}"),
        _ => format!("{figure:.2}"),
    }
}
