//! Generated histories of orphans and guards, beside a model that lists the heirs of each guard.

use std::sync::Weak;

use super::*;
use crate::token::random::SplitMix64;

struct Kept {
    guard: Weak<()>,
    key: Key,
    heirs: Vec<Position>,
}

#[test]
fn guard_is_stored_once_and_lasts_exactly_as_long_as_its_heirs() {
    let keys = ["a", "b", "c"].map(|key| Key::new(key).unwrap());
    for seed in 0..500 {
        let mut random = SplitMix64(seed);
        let mut below = |bound: usize| (random.next() % bound as u64) as usize;
        let (mut all, mut model) = (Orphans::default(), Vec::<Kept>::new());
        for call in 0..200 {
            let (task, key) = (below(2) as u64, &keys[below(keys.len())]);
            let orphan = all.0.keys().nth(below(all.0.len() + 1)).cloned();
            match (below(8), orphan) {
                (0 | 1, Some(orphan)) => {
                    all.end(&orphan);
                    model.iter_mut().for_each(|it| it.heirs.retain(|heir| *heir != orphan));
                }
                (2, Some(orphan)) => {
                    all.on_wait(&orphan, key);
                    let same = model.iter_mut().filter(|it| it.key == *key);
                    same.for_each(|it| it.heirs.retain(|heir| *heir != orphan));
                }
                (3..=5, _) => {
                    let from = vec![TASK, task, below(call as usize + 1) as u64];
                    let until = end_of(&[TASK, task]);
                    let covered = all.0.range::<Position, _>(&from..&until);
                    let heirs = covered.filter(|it| !it.1.awaited.contains(key));
                    let heirs = heirs.map(|it| it.0.clone()).collect();
                    let guard = Arc::new(());
                    model.push(Kept { guard: Arc::downgrade(&guard), key: key.clone(), heirs });
                    let guard = ((from, call), (Some(key.clone()), guard as _));
                    all.leave(&until, Guards::from([guard]));
                }
                _ => _ = all.0.insert(end_of(&[TASK, task, call]), Estate::default()),
            }
            for kept in &model {
                let copies = usize::from(!kept.heirs.is_empty());
                assert_eq!(kept.guard.strong_count(), copies, "seed {seed}, step {call}");
            }
        }
    }
}
