//! Method names of earlier releases, kept so that programs written against them still compile.

use std::time::Duration;

use crate::frames::Frames;
use crate::info::ThrottleTime;

impl Frames {
    #[deprecated(note = "use `preallocate`")]
    pub fn make_room(&mut self, capacity: usize) {
        self.preallocate(capacity)
    }

    #[deprecated(note = "use `required_capacity`")]
    pub fn wanted(&self) -> usize {
        self.required_capacity()
    }
}

impl ThrottleTime {
    #[deprecated(note = "use `request`")]
    pub fn ask(&self, time: Duration) {
        self.request(time)
    }
}
