//! A source file with all its mutants behind a switch.
//!
//! Each mutant is a whole copy of its function's body. So it has the precedence, the types and the
//! errors that it would have alone.
//!
//! ```text
//! fn is_late(a: u8, b: u8) -> bool {
//!     match active() { 7 => return { true }, 8 => return { a < b }, _ => {} }
//!     { reach(7); { reach(8); a > b } }
//! }
//! ```

use std::{collections::HashMap, ops::Range};

use crate::{
    journal::Entry,
    mutant::Mutant,
    outline::{Body, Outline, Region},
};

/// A rewritten file.
#[derive(Default)]
pub(crate) struct Schemata {
    pub(crate) text: String,
    /// The bytes of each copy in `text`, the id of its mutant, and the meaning of an error there.
    pub(crate) copies: Vec<(Range<usize>, u32, Entry)>,
    /// The bytes of each function in `text`, with the ids of its mutants.
    pub(crate) functions: Vec<(Range<usize>, Vec<u32>)>,
    /// The probe of each mutant that has a copy: a test that misses the probe cannot notice it.
    pub(crate) probes: HashMap<u32, u32>,
}

/// An insertion. At one offset, they are made in this order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Insertion {
    CloseArm,
    CloseBody(usize),
    OpenBody(usize),
    Probe { id: u32, is_arm: bool },
}

fn contains(outer: &Range<usize>, inner: &Range<usize>) -> bool {
    outer.start <= inner.start && inner.end <= outer.end
}

/// Whether `region` runs whenever the mutant makes a difference. A guard runs before its arm.
fn precedes(region: &Region, mutant: &Mutant) -> bool {
    region.covers == mutant.bytes || contains(&region.code, &mutant.bytes)
}

/// Whether all copies of the body can return one type.
fn is_switchable(body: &Body) -> bool {
    body.opaque.as_ref().is_none_or(|bounds| bounds.contains("Iterator<"))
}

/// Returns the text before and behind a copy of the body.
fn brackets(body: &Body) -> (&'static str, String) {
    match &body.opaque {
        Some(bounds) => ("Box::new({", format!("}}) as Box<dyn {bounds}>")),
        None => ("{", "}".into()),
    }
}

impl Schemata {
    /// Rewrites `text`. Mutants outside of a body get no copy and no probe.
    pub(crate) fn of(text: &str, outline: &Outline, mutants: &[&Mutant]) -> Self {
        let mut schemata = Self { text: "#![allow(warnings)]".into(), ..Self::default() };
        let mut of_body: HashMap<usize, Vec<&Mutant>> = HashMap::new();
        let mut of_region = HashMap::new();
        let mut insertions = Vec::new();
        for &mutant in mutants {
            let at = outline.bodies.iter().rposition(|body| contains(&body.bytes, &mutant.bytes));
            let Some(at) = at.filter(|&at| is_switchable(&outline.bodies[at])) else { continue };
            let body = &outline.bodies[at].bytes;
            let siblings = of_body.entry(at).or_insert_with(|| {
                insertions.push((body.start, Insertion::OpenBody(at)));
                insertions.push((body.end, Insertion::CloseBody(at)));
                Vec::new()
            });
            siblings.push(mutant);
            let is_probed =
                |region: &Region| contains(body, &region.code) && precedes(region, mutant);
            let probe = match outline.regions.iter().rposition(is_probed) {
                Some(at) => *of_region.entry(at).or_insert_with(|| {
                    let Region { ref code, is_arm, .. } = outline.regions[at];
                    insertions.push((code.start, Insertion::Probe { id: mutant.id, is_arm }));
                    insertions.extend(is_arm.then_some((code.end, Insertion::CloseArm)));
                    mutant.id
                }),
                None => mutant.id,
            };
            schemata.probes.insert(mutant.id, probe);
        }
        let in_regions: Vec<u32> = of_region.into_values().collect();

        insertions.sort();
        let (mut copied, mut starts) = (0, HashMap::new());
        for (offset, insertion) in insertions {
            schemata.text += &text[copied..offset];
            copied = offset;
            match insertion {
                Insertion::OpenBody(at) => {
                    // An error about a parameter is in the signature, before the body.
                    let signature = schemata.text.rfind("fn ").unwrap_or_default();
                    starts.insert(at, signature);
                    schemata.open(text, &outline.bodies[at], &of_body[&at], &in_regions);
                }
                Insertion::CloseBody(at) => {
                    schemata.text += &(brackets(&outline.bodies[at]).1 + "}");
                    let ids = of_body[&at].iter().map(|mutant| mutant.id).collect();
                    schemata.functions.push((starts[&at]..schemata.text.len(), ids));
                }
                Insertion::Probe { id, is_arm } => {
                    schemata.text += if is_arm { "{" } else { "" };
                    schemata.probe(id);
                }
                Insertion::CloseArm => schemata.text += "}",
            }
        }
        schemata.text += &text[copied..];
        schemata
    }

    fn probe(&mut self, id: u32) {
        self.text += &format!("::mutant_switch::reach({id}); ");
    }

    /// Writes the switch with its copies, up to the original body.
    fn open(&mut self, text: &str, body: &Body, mutants: &[&Mutant], in_regions: &[u32]) {
        let (before, behind) = brackets(body);
        self.text += "{ match ::mutant_switch::active() {\n";
        for mutant in mutants {
            let (start, copy) = (self.text.len(), mutant.apply(text, body.bytes.clone()));
            self.text += &format!("{} => return {before}{copy}{behind},\n", mutant.id);
            // An error in a boxed copy may be the fault of the box.
            let on_error =
                if body.opaque.is_some() { Entry::Unswitchable } else { Entry::Unviable };
            self.copies.push((start..self.text.len(), mutant.id, on_error));
        }
        self.text += "_ => {} }\n";
        for mutant in mutants {
            if !in_regions.contains(&self.probes[&mutant.id]) {
                self.probe(mutant.id);
            }
        }
        self.text += before;
    }
}
