//! A connection's latest decision. Most connections ask the same question with each request, and at a low rate a
//! search of many ACLs misses the processor's caches.

use std::sync::atomic::Ordering;

use goatq_metadata::image::{AclOperation, ResourceType};
use parking_lot::Mutex;

use super::{Authorizer, PrincipalContext};

/// The longest name of a topic. A connection keeps no longer one.
const MAX_NAME_BYTES: usize = 249;

/// It belongs to one principal at one address.
#[derive(Debug, Default)]
pub struct LatestDecision(Mutex<Decision>);

#[derive(Debug, Default)]
struct Decision {
    /// The version of the ACLs, and what was asked about `name`.
    question: Option<(u64, AclOperation, ResourceType)>,
    name: String,
    allows: bool,
}

impl LatestDecision {
    /// Like [`Authorizer::allows`].
    pub fn allows(
        &self,
        access: &Authorizer,
        client: &PrincipalContext<'_>,
        operation: AclOperation,
        (kind, name): (ResourceType, &str),
    ) -> bool {
        // A new token can change the groups.
        if !client.groups.principals().is_empty() || name.len() > MAX_NAME_BYTES {
            return access.allows(client, operation, kind, name);
        }
        let question = Some((access.version.load(Ordering::Acquire), operation, kind));
        let mut latest = self.0.lock();
        if latest.question != question || latest.name != name {
            latest.allows = access.allows(client, operation, kind, name);
            latest.question = question;
            name.clone_into(&mut latest.name);
        }
        latest.allows
    }
}
