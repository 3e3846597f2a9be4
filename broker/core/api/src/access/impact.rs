//! Finds what a change of ACLs and memberships would stop: dead letters, mirrors, and the caller's administration.

use std::collections::BTreeMap;

use goatq_auth::authorizer::{Authorizer, CLUSTER};
use goatq_auth::owners::{Denial, Owners};
use goatq_config::queue::registry;
use goatq_metadata::image::{Acl, AclOperation, MetadataImage, ResourceType};
use goatq_net::ConnectionInfo;
use goatq_node::Node;

pub(super) fn describe(node: &Node, caller: &ConnectionInfo, added: Vec<Acl>, removed: &[Acl]) -> Vec<String> {
    let Some(access) = &node.access else { return Vec::new() };
    let image = node.image();
    let mut acls = image.acls.clone();
    removed.iter().for_each(|acl| acls.remove(acl));
    added.into_iter().for_each(|acl| acls.add(acl));
    let before = access.supposing(&image.acls);
    let after = access.supposing(&acls);
    let mut warnings = Vec::new();
    if administers(&before, caller) && !administers(&after, caller) {
        warnings.push("You lose Alter on the cluster. Only another administrator can give it back.".to_owned());
    }
    let stopped_already = stopped(node, &image, before);
    let stops = stopped(node, &image, after).into_iter().filter(|(what, _)| !stopped_already.contains_key(what));
    // A mirror gets one sentence, however many of its topics stop.
    let by_subject = BTreeMap::from_iter(stops.rev().map(|((subject, _), denial)| (subject, denial)));
    warnings.extend(by_subject.into_iter().map(|(subject, denial)| format!("{subject}: {denial}.")));
    warnings
}

fn administers(access: &Authorizer, caller: &ConnectionInfo) -> bool {
    let actor = caller.actor();
    access.is_super_user(actor.principal, actor.listener)
        || access.allows(&caller.principal_context(), AclOperation::Alter, ResourceType::Cluster, CLUSTER)
}

/// Returns the copying that an authorizer denies, by what stops and the topic or queue concerned.
fn stopped(node: &Node, image: &MetadataImage, access: Authorizer) -> BTreeMap<(String, String), Denial> {
    let owners = Owners::supposing(access);
    let mut stopped = BTreeMap::new();
    for (queue, topic) in registry::all(image) {
        if let Err(denial) = node.shares.dead_letters.authorize_by(&owners, image, queue, topic) {
            stopped.insert((format!("Queue {queue} stops writing dead letters"), topic.to_owned()), denial);
        }
    }
    let mirrors = image.topics.mirrors();
    for mirror in mirrors.iter() {
        for topic in mirrors.read_only_topics_of(mirror.id) {
            if let Err(denial) = owners.check_mirror(image, mirror, &topic.name) {
                stopped.insert((format!("Mirror {} stops copying", mirror.name), topic.name.to_string()), denial);
            }
        }
    }
    stopped
}
