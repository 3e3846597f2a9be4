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

    /// Returns the holder of state that outlives its client. Client ids often end in a number or a UUID that changes
    /// with each instance, so `producer-orders-7` becomes `producer-orders-*`.
    #[must_use]
    pub fn application(&self) -> Self {
        let id = self.client_id();
        let mut words = id.split_inclusive(|it: char| !it.is_alphanumeric());
        let first = words.next().map_or(0, str::len);
        let rest: usize = words.take_while(|word| !word.contains(char::is_numeric)).map(str::len).sum();
        if first + rest == id.len() {
            return self.clone();
        }
        Self::new(self.principal(), &format!("{}*", &id[..first + rest]))
    }

    /// Returns false for the default.
    pub fn is_client(&self) -> bool {
        self.0.is_some()
    }

    pub(crate) fn principal(&self) -> &str {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_instances_of_an_application_are_one_holder() {
        for (id, application) in [
            ("producer-orders-7", "producer-orders-*"),
            ("s3-sink.f81d4fae-7dec-consumer", "s3-sink.*"),
            ("rdkafka", "rdkafka"),
            ("", ""),
        ] {
            assert_eq!(Holder::new("user", id).application(), Holder::new("user", application));
        }
        assert!(!Holder::default().application().is_client());
    }
}
