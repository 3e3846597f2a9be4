//! Checks the regular expression of a subscription.

use std::time::Duration;

use goatq_metadata::image::MetadataImage;
use goatq_runtime::clock::Clock;
use goatq_runtime::re2::{Alphabet, Pattern, PatternError};

/// Time limit for matching a subscription regex against all topics.
const REGEX_MATCH_TIMEOUT: Duration = Duration::from_millis(50);
/// Raises that limit in a cluster with so many topics that even a simple expression needs longer.
const TIME_PER_TOPIC: Duration = Duration::from_micros(2);
/// Attempts to stay within that time. The error is fatal to a consumer, so one scheduling pause must not cause it.
const MATCH_ATTEMPTS: u32 = 3;

pub(super) fn check(text: &str, image: &MetadataImage, clock: &dyn Clock) -> Result<(), PatternError> {
    let pattern = Pattern::new(text, Alphabet::Ascii)?;
    let limit = REGEX_MATCH_TIMEOUT.max(TIME_PER_TOPIC * u32::try_from(image.topics.len()).unwrap_or(u32::MAX));
    let is_fast = |_| {
        let started = clock.monotonic();
        image.topics.iter().all(|topic| {
            std::hint::black_box(pattern.matches(&topic.name));
            clock.monotonic().saturating_sub(started) <= limit
        })
    };
    if (0..MATCH_ATTEMPTS).any(is_fast) { Ok(()) } else { Err(PatternError::TooLarge) }
}
