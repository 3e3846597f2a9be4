//! Assembles a running node from its parts, and serves its metrics, health and console over HTTP.

pub mod assembly;
mod console;
pub mod http;
pub(crate) mod registry;
mod report;
pub(crate) mod scrape;
