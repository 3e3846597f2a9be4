//! Ranges of versions.

use std::fmt;

/// An inclusive range of message versions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct VersionRange {
    /// The oldest version.
    pub min: i16,
    /// The newest version.
    pub max: i16,
}

impl VersionRange {
    /// Contains no version.
    pub const NONE: Self = Self { min: 0, max: -1 };

    /// Creates the range from `min` to `max`, which is empty if `max` is smaller.
    pub const fn new(min: i16, max: i16) -> Self {
        Self { min, max }
    }

    /// Restricts the range to `min` and later versions.
    #[must_use]
    pub const fn from(self, min: i16) -> Self {
        if self.min < min { Self { min, max: self.max } } else { self }
    }

    /// Returns whether the range contains `version`.
    pub const fn contains(self, version: i16) -> bool {
        self.min <= version && version <= self.max
    }

    /// Iterates over the versions, oldest first.
    pub fn iter(self) -> impl DoubleEndedIterator<Item = i16> {
        self.min..=self.max
    }
}

impl fmt::Display for VersionRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.min == self.max { write!(f, "{}", self.min) } else { write!(f, "{}-{}", self.min, self.max) }
    }
}
