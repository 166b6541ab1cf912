//! The plan of a test: the seeds of its sequences, and the shrinking of one that fails.

use std::{
    cell::RefCell,
    env,
    hash::{BuildHasher as _, RandomState},
    sync::OnceLock,
};

use proptest::{
    strategy::ValueTree as _,
    test_runner::{TestCaseError, TestError},
};
use tairlock_core::dialect::OpKind;

use super::{
    pipeline::{Failure, Pipeline},
    sequence::{Step, draw},
    target::{Dialect, Target},
};
use crate::test_server::Protocol;

/// The number of concurrent sequences. They share round trips, and must end within a minute of the server's clock.
const BATCH: usize = 500;

/// The sequences that every test begins with. Chance must not decide whether an operation counts
/// as reached. They also load the scripts, so that a later sequence replays identically.
static OPENING: Plan = Plan::new(0, 320);

/// The sequences to play. Every seed gives one sequence.
#[derive(Debug)]
pub struct Plan {
    first: u64,
    count: u64,
    drawn: OnceLock<Vec<(u64, Vec<Step>)>>,
}

impl Plan {
    /// Plans `count` sequences from the seed `first` on.
    #[must_use]
    pub const fn new(first: u64, count: u64) -> Self {
        Self { first, count, drawn: OnceLock::new() }
    }

    /// Plans `TAIRLOCK_SEQUENCES` sequences (400 by default) from a new random seed, or the sequence of
    /// `TAIRLOCK_SEED`.
    ///
    /// # Panics
    /// If one of the two is no number.
    #[must_use]
    pub fn from_env() -> Self {
        let number = |name: &str| {
            let text = env::var(name).ok().filter(|text| !text.is_empty())?;
            Some(text.parse().unwrap_or_else(|_| panic!("{name}={text} is no number")))
        };
        let count = number("TAIRLOCK_SEQUENCES");
        match number("TAIRLOCK_SEED") {
            Some(seed) => Self::new(seed, count.unwrap_or(1)),
            // Short enough to type.
            None => Self::new(RandomState::new().hash_one(()) >> 24, count.unwrap_or(400)),
        }
    }

    /// The sequences, drawn once for all dialects.
    pub(super) fn sequences(&self) -> Vec<(u64, &[Step])> {
        let drawn = self.drawn.get_or_init(|| {
            let seeds = (0..self.count).map(|nth| self.first.wrapping_add(nth));
            seeds.map(|seed| (seed, draw(seed).1.current())).collect()
        });
        drawn.iter().map(|(seed, steps)| (*seed, steps.as_slice())).collect()
    }
}

/// Checks that detection finds the best encodings that this server supports, also by probes alone.
///
/// # Errors
/// The encodings found instead.
pub fn detects(target: &Target, protocol: Protocol) -> Result<(), String> {
    let best = target.dialects().swap_remove(0);
    let mut pipeline = Pipeline::new(target, best.clone(), protocol);
    pipeline.probe()?;
    let found = pipeline.detect();
    if let Some(kind) = target.misdetected(&found) {
        return Err(format!("{} is wrong about encodings for {kind:?}", target.name));
    }
    if best.is_used_by(&found) {
        return Ok(());
    }
    let found: Vec<_> = OpKind::ALL.iter().map(|which| found.encoding(*which).name()).collect();
    let found = found.join(", ");
    Err(format!("the best dialect of {} is {best}, detection finds {found}", target.name))
}

/// Plays all sequences of `plan` in this dialect.
///
/// # Errors
/// The smallest sequence that fails, why, and how to play it again. Or the operations that never
/// succeed, or are never refused.
pub fn check(
    target: &Target,
    dialect: &Dialect,
    protocol: Protocol,
    plan: &Plan,
) -> Result<(), String> {
    if plan.count == 0 {
        return Err("no sequence is planned; raise TAIRLOCK_SEQUENCES".to_owned());
    }
    let mut pipeline = Pipeline::new(target, dialect.clone(), protocol);
    // Its result comes last, so that a replay reports the seed that was asked for.
    let opening = pipeline.play(&OPENING.sequences());
    for sequences in plan.sequences().chunks(BATCH) {
        pipeline.play(sequences).map_err(|failure| shrink(&mut pipeline, &failure))?;
    }
    opening.map_err(|failure| shrink(&mut pipeline, &failure))?.check(&dialect.coalesced())
}

fn shrink(pipeline: &mut Pipeline<'_>, failure: &Failure) -> String {
    let seed = failure.seed;
    let (mut runner, tree) = draw(seed);
    // The runner requires `Fn`, but never calls it twice at once.
    let pipeline = RefCell::new(pipeline);
    let alone = runner.run_one(tree, |steps| {
        let played = pipeline.borrow_mut().play(&[(seed, &steps)]);
        played.map(drop).map_err(|failure| TestCaseError::fail(failure.reason))
    });
    let again = format!(
        "again: TAIRLOCK_SEED={seed} cargo test -p tairlock-tests --test differential -- NAME"
    );
    match alone {
        Err(TestError::Fail(reason, steps)) => {
            let steps: Vec<_> = steps.iter().map(|step| format!("  {step:?}")).collect();
            let steps = steps.join("\n");
            format!("seed {seed}, at its smallest:\n{steps}\n{reason}\n{again}")
        }
        _ => {
            let reason = &failure.reason;
            format!("seed {seed}, and only among others: {reason}\n{again}")
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tairlock::Token;
    use tairlock_core::Ttl;
    use tairlock_core::{Permits, op::Op};

    use super::*;
    use crate::{
        Server,
        differential::{
            TARGETS, external_write::ExternalWrite, op_generator::KeyedOp, sequence::keys,
        },
    };

    /// A server with a fault: the second read of a key that was not released fails.
    static LIAR: Target = Target {
        name: "liar",
        has_tairstring: false,
        can_be_read_only: true,
        server: || Server::valkey9().config(["rename-command", "EXISTS", "STRLEN2"]),
        encodings: &[(OpKind::Release, &["DELIFEQ"])],
    };

    #[test]
    fn failure_is_shrunk_and_replays_from_seed() {
        let dialect = &LIAR.dialects()[0];
        let expected =
            check(&LIAR, dialect, Protocol::Resp2, &Plan::new(7, 200)).expect_err("a liar");
        assert_eq!(expected.matches("  Op(").count(), 1, "at its smallest: {expected}");
        assert!(!expected.contains("  External("), "at its smallest: {expected}");
        let seed = expected.split("TAIRLOCK_SEED=").nth(1).and_then(|rest| rest.split(' ').next());
        let seed = seed.and_then(|seed| seed.parse().ok()).expect("a seed");
        let again = check(&LIAR, dialect, Protocol::Resp2, &Plan::new(seed, 1));
        assert_eq!(again.expect_err("again"), expected);
    }

    /// In this sequence, another program cuts the TTL of a key with permits before their resumption.
    #[test]
    fn resumed_permits_agree_after_a_foreign_expire() {
        let [key, ..] = keys(0);
        let [detached, token] =
            ["a", "b"].map(|it| Token::from_bytes(it).for_permits(Some(Permits::READ)));
        let ttl = |seconds| Ttl::new(Duration::from_secs(seconds)).expect("a TTL");
        let step = |op| Step::undisturbed(KeyedOp { op, keys: vec![key.clone()] });
        let steps = [
            step(Op::Acquire { key: key.clone(), token: detached.clone(), ttl: ttl(3_600) }),
            Step::External(ExternalWrite::Expire(key.clone(), Duration::from_secs(600))),
            step(Op::Resume { key: key.clone(), detached, token, ttl: ttl(1_200) }),
        ];
        let target = &TARGETS[0];
        let mut pipeline = Pipeline::new(target, target.dialects().remove(0), Protocol::Resp2);
        assert_eq!(pipeline.play(&[(0, &steps)]).err().map(|failure| failure.reason), None);
    }

    #[test]
    fn seed_determines_the_sequence() {
        let drawn = |plan: &Plan| format!("{:?}", plan.sequences());
        assert_eq!(drawn(&Plan::new(3, 5)), drawn(&Plan::new(3, 5)));
        assert_ne!(drawn(&Plan::new(3, 1)), drawn(&Plan::new(4, 1)));
    }

    #[test]
    fn targets_list_encodings_of_every_op_kind() {
        for target in TARGETS {
            let known: Vec<_> = target.encodings.iter().map(|(kind, _)| *kind).collect();
            assert_eq!(known, OpKind::ALL, "{}", target.name);
        }
    }
}
