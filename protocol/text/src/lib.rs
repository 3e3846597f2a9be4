//! Text that people write and read: its [`encoding`], [`properties`] files, [`typed`] values such as durations and sizes,
//! addresses as [`host_port`], and tables in [`columns`].

pub mod columns;
pub mod encoding;
pub mod host_port;
pub mod properties;
pub mod typed;
