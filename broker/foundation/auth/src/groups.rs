//! The groups that an identity provider names in a client's bearer token.

use std::sync::{Arc, Weak};

use bytestring::ByteString;
use goatq_metadata::image::GROUP_PREFIX;
use parking_lot::Mutex;

use super::authorizer::Rules;

/// A client's groups. It is cheap to clone, and most clients have none.
#[derive(Debug, Clone, Default)]
pub struct Groups {
    shared: Option<Arc<Shared>>,
    only_deny: bool,
}

#[derive(Debug)]
struct Shared {
    /// Each is `Group:NAME`.
    principals: Vec<ByteString>,
    /// A token may hold hundreds of groups, of which ACLs name few.
    relevant: Mutex<(Weak<Rules>, Arc<[ByteString]>)>,
}

impl PartialEq for Groups {
    fn eq(&self, other: &Self) -> bool {
        self.principals() == other.principals() && self.only_deny == other.only_deny
    }
}

impl Eq for Groups {}

impl Groups {
    /// Takes principals of the form `Group:NAME`. With `only_deny`, the ALLOW rules of the groups and of their roles do
    /// not count.
    pub fn new(principals: &[impl AsRef<str>], only_deny: bool) -> Self {
        if principals.is_empty() {
            return Self::default();
        }
        let principals = principals.iter().map(|principal| principal.as_ref().into()).collect();
        Self { shared: Some(Arc::new(Shared { principals, relevant: Mutex::default() })), only_deny }
    }

    pub(crate) fn of_token(names: &[String]) -> Self {
        Self::new(&Vec::from_iter(names.iter().map(|name| format!("{GROUP_PREFIX}{name}"))), false)
    }

    pub fn principals(&self) -> &[ByteString] {
        self.shared.as_ref().map_or(&[], |shared| &shared.principals)
    }

    pub fn only_deny(&self) -> bool {
        self.only_deny
    }

    /// Returns what counts once the token has expired. The provider may have ended a membership since then, so a group
    /// no longer grants anything. Its DENY rules stay, or a client could escape them.
    pub fn lasting(&self) -> Self {
        Self { shared: self.shared.clone(), only_deny: self.shared.is_some() }
    }

    /// Returns the groups that have ACLs, and the roles of all groups.
    pub(crate) fn relevant(&self, rules: &Arc<Rules>) -> Option<Arc<[ByteString]>> {
        let shared = self.shared.as_ref()?;
        let mut relevant = shared.relevant.lock();
        if relevant.0.as_ptr() != Arc::as_ptr(rules) {
            *relevant = (Arc::downgrade(rules), rules.reached_by(&shared.principals));
        }
        Some(relevant.1.clone())
    }
}
