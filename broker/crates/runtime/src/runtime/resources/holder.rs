//! The client in whose name a node holds memory.

use std::fmt;
use std::sync::Arc;

/// Clients choose their ids, so only this much of a name is kept.
const MAX_NAME_BYTES: usize = 200;

/// A principal and a client id, as in quotas. Cloning is cheap.
///
/// The default names no client. It holds what the node has loaded from disk or copied from another node.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Holder(Option<Arc<Names>>);

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Names {
    principal: Box<str>,
    client_id: Box<str>,
}

fn shortened(name: &str) -> &str {
    &name[..name.floor_char_boundary(MAX_NAME_BYTES)]
}

impl Holder {
    pub fn new(principal: &str, client_id: &str) -> Self {
        Self(Some(Arc::new(Names { principal: shortened(principal).into(), client_id: shortened(client_id).into() })))
    }

    /// Returns whether [`Holder::new`] would return an equal value.
    pub fn is(&self, principal: &str, client_id: &str) -> bool {
        self.is_client() && self.principal() == shortened(principal) && self.client_id() == shortened(client_id)
    }

    /// Returns false for the default.
    pub fn is_client(&self) -> bool {
        self.0.is_some()
    }

    pub fn principal(&self) -> &str {
        self.0.as_ref().map_or("", |names| &names.principal)
    }

    pub fn client_id(&self) -> &str {
        self.0.as_ref().map_or("", |names| &names.client_id)
    }
}

impl fmt::Display for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Some(names) => write!(f, "client id {:?} of principal {:?}", names.client_id, names.principal),
            None => f.write_str("loaded or replicated state"),
        }
    }
}
