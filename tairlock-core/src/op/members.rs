//! [`MemberSet`]: some members of a quorum.

/// A set of members of a quorum, by index.
///
/// Members whose indices differ by a multiple of 64 share a bit. In so large a quorum, a release may be repeated on a member
/// that does not need it, which is harmless.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MemberSet(u64);

impl MemberSet {
    /// No member.
    pub const NONE: Self = Self(0);
    /// Every member. It also stands for the server of a deployment that is no quorum.
    pub const ALL: Self = Self(u64::MAX);

    /// Returns the set of these members.
    #[must_use]
    pub fn of(members: impl IntoIterator<Item = usize>) -> Self {
        Self(members.into_iter().fold(0, |bits, member| bits | (1 << (member % 64))))
    }

    pub(crate) const fn all_if(condition: bool) -> Self {
        if condition { Self::ALL } else { Self::NONE }
    }

    pub(crate) const fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub(crate) fn contains(self, member: usize) -> bool {
        self.0 & Self::of([member]).0 != 0
    }

    /// Returns a set for each member.
    pub(crate) fn each(self) -> impl Iterator<Item = Self> {
        let bits = 0..u64::BITS - self.0.leading_zeros();
        bits.map(move |bit| Self(self.0 & (1 << bit))).filter(|member| !member.is_empty())
    }

    /// Returns the members that are also in `other`, and those that are not.
    pub(crate) const fn partition(self, other: Self) -> (Self, Self) {
        (Self(self.0 & other.0), Self(self.0 & !other.0))
    }
}
