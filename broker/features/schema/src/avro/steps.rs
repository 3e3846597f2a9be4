//! A bound on work.

/// Handling this many bytes of text counts as one step.
const BYTES_PER_STEP: usize = 64;

pub(super) struct Steps {
    limit: usize,
    taken: usize,
}

#[derive(Debug, thiserror::Error)]
#[error("the work exceeds the limit of {0} steps")]
pub(super) struct TooManySteps(usize);

impl Steps {
    pub(super) fn new(limit: usize) -> Self {
        Self { limit, taken: 0 }
    }

    pub(super) fn taken(&self) -> usize {
        self.taken
    }

    pub(super) fn exhausted(&self) -> bool {
        self.taken > self.limit
    }

    pub(super) fn take(&mut self, count: usize) -> Result<(), TooManySteps> {
        self.taken = self.taken.saturating_add(count);
        if self.exhausted() { Err(TooManySteps(self.limit)) } else { Ok(()) }
    }

    pub(super) fn take_bytes(&mut self, count: usize) -> Result<(), TooManySteps> {
        self.take(count / BYTES_PER_STEP)
    }
}
