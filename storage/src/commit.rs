//! Makes appends durable, for many logs at a time.

pub mod group_commit;
pub mod journal;
