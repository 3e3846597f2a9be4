//! Looks up broker keys by the names under which they may be set.

use super::key::Key;
use super::table;

/// Returns the definition of a broker key.
pub(crate) fn definition(name: &str) -> Option<&'static Key> {
    table::broker_key(name)
}
