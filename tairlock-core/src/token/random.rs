//! Random numbers: seeds from the operating system, and the generator of the state machines.

use uuid::Uuid;

use crate::time::Clock;

/// Returns a seed from the operating system's randomness, for a state machine that takes one.
#[must_use]
pub fn random_seed() -> u64 {
    // Each half has a few fixed bits, at different places.
    let (high, low) = uuid().as_u64_pair();
    high ^ low
}

/// Returns a seed for a client with `clock`. A test's clock provides the seeds of a run that replays.
#[must_use]
pub fn seed_by(clock: &Clock) -> u64 {
    // The lower half of the bits.
    clock.random().map_or_else(random_seed, |bits| bits as u64)
}

/// Returns a version 4 UUID, which is unique in the world.
///
/// Its bytes come from the operating system at this moment. Otherwise: a machine's snapshot has bytes that were drawn in advance,
/// two copies of it send the same token, and the second takes the first one's key for its own grant. `Uuid::new_v4` keeps such
/// bytes if any crate of the program enables `fast-rng`, so it only serves where the operating system has refused.
#[expect(clippy::disallowed_methods, reason = "a token must be unique in the world")]
pub(super) fn uuid() -> Uuid {
    let mut bytes = [0; 16];
    match getrandom::fill(&mut bytes) {
        Ok(()) => uuid::Builder::from_random_bytes(bytes).into_uuid(),
        Err(_) => Uuid::new_v4(),
    }
}

/// The `SplitMix64` generator of Sebastiano Vigna (public domain).
///
/// The generator suffices for jitter, and a run can be replayed from its seed.
#[derive(Clone, Debug)]
pub(crate) struct SplitMix64(pub(crate) u64);

impl SplitMix64 {
    /// Returns another generator. It shares no draws with those of neighbouring seeds.
    pub(crate) fn fork(mut self) -> Self {
        Self(self.next())
    }

    pub(crate) fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_on_the_system_clock_get_other_seeds() {
        assert_ne!(seed_by(&Clock::system()), seed_by(&Clock::system()));
    }

    #[test]
    fn generator_agrees_with_the_reference_code() {
        let mut random = SplitMix64(1_234_567);
        let expected = [6_457_827_717_110_365_317, 3_203_168_211_198_807_973];
        assert_eq!([random.next(), random.next()], expected);
    }
}
