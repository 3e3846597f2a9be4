//! Assembles a running node from its parts, and serves its metrics and health over HTTP.

pub mod assembly;
pub mod http;
pub(crate) mod report;
pub(crate) mod scrape;
