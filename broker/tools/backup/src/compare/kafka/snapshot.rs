//! Reads one cluster's topics, configs, ACLs and group offsets, with the requests that a mirror sends.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, TryStreamExt, stream};
use goatq_admin::acls::{AclFilter, Permission};
use goatq_admin::configs::{ConfigEntry, MAX_TOPICS_PER_REQUEST, Resource, describe_request, entries, value_of};
use goatq_admin::groups::{GroupListing, GroupOffset, GroupType};
use goatq_admin::{Admin, Result, Target, check};
use goatq_config::foreign;
use goatq_config::internal_topic::is_brokers_own;
use goatq_metadata::decide::mirrors::Unmatched;
use goatq_metadata::image::{Acl, AclOperation, PatternType, ResourceType};
use goatq_net::pipelines::WIDTH;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::OffsetFetchRequest;
use goatq_protocol::message::describe_acls::{AclDescription, DescribeAclsResource};
use goatq_rpc::inventory::StateKind;

use super::scope::Scope;
use crate::calls::maybe_stale;
use crate::compare::{CompareOptions, EXCLUDED_TOPICS};
use crate::restore::denials::stored_memberships;

const OTHER_GROUPS: &str = "groups outside the mirror";

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct GroupPartition {
    pub(super) group: String,
    /// Whether the offset is the start offset of a share group.
    pub(super) is_share: bool,
    pub(super) topic: String,
    pub(super) partition: i32,
}

pub(super) type Offsets = BTreeMap<GroupPartition, i64>;

#[derive(Default)]
pub(super) struct Topic {
    pub(super) partitions: usize,
    pub(super) configs: Vec<ConfigEntry>,
}

impl Topic {
    pub(super) fn config(&self, key: &str) -> Option<&ConfigEntry> {
        self.configs.iter().find(|config| config.name == key)
    }

    pub(super) fn has_policy(&self, policy: &str) -> bool {
        value_of::<String>(&self.configs, "cleanup.policy").is_some_and(|all| all.to_lowercase().contains(policy))
    }
}

#[derive(Default)]
pub(super) struct Snapshot {
    /// All topics that the user may describe, except internal ones.
    pub(super) topic_names: Vec<String>,
    /// The selected ones.
    pub(super) topics: BTreeMap<String, Topic>,
    /// `None` without an authorizer.
    pub(super) acls: Option<BTreeSet<Acl>>,
    /// The principals of those that no client of this cluster can have.
    pub(super) unmatched: BTreeMap<String, Unmatched>,
    pub(super) offsets: Offsets,
    /// Reasons and items.
    pub(super) skipped: Vec<(&'static str, String)>,
}

impl Snapshot {
    pub(super) async fn read(admin: &Admin, scope: &Scope, options: &CompareOptions) -> Result<Self> {
        // A topic or group may be deleted, or move, between two requests.
        let attempt = || async {
            let mut snapshot = Self::default();
            snapshot.read_topics(admin, scope, options).await.map_err(maybe_stale)?;
            if options.kinds.contains(&StateKind::Acls) && scope.has_acls() {
                let read = snapshot.read_acls(admin, scope).await;
                read.map_err(|error| error.about("cannot list ACLs, which `--ignore acls` leaves out"))?;
            }
            if options.kinds.contains(&StateKind::Offsets) {
                snapshot.read_offsets(admin, scope).await.map_err(maybe_stale)?;
            }
            Ok(snapshot)
        };
        admin.retrying(attempt).await
    }

    async fn read_topics(&mut self, admin: &Admin, scope: &Scope, options: &CompareOptions) -> Result<()> {
        for topic in admin.topics(None).await? {
            let name = topic.name;
            if topic.internal || is_brokers_own(&name) {
                continue;
            }
            self.topic_names.push(name.clone());
            if !options.selection.has_topic(&name) {
                self.skipped.push((EXCLUDED_TOPICS, name));
            } else if scope.includes(&name, &options.selection) {
                self.topics.insert(name, Topic { partitions: topic.partitions.len(), configs: Vec::new() });
            } else {
                self.skipped.push(("topics outside the mirror", name));
            }
        }
        let resources: Vec<_> = self.topics.keys().cloned().map(Resource::Topic).collect();
        let describe = async |resources| admin.send(Target::Any, &describe_request(resources, &[]), 4).await;
        let mut responses =
            stream::iter(resources.chunks(MAX_TOPICS_PER_REQUEST)).map(describe).buffered(options.parallel);
        while let Some(response) = responses.try_next().await? {
            for mut result in response.results {
                foreign::translate_topic(&mut result.configs);
                let name = &*result.resource_name;
                let Some(topic) = self.topics.get_mut(name) else { continue };
                topic.configs = entries(&result).map_err(|it| it.about(format_args!("the configs of topic {name}")))?;
            }
        }
        Ok(())
    }

    async fn read_acls(&mut self, admin: &Admin, scope: &Scope) -> Result<()> {
        let response = admin.send(Target::Any, &AclFilter::default().request(), 3).await?;
        if response.error_code == ErrorCode::SecurityDisabled.code() {
            return Ok(());
        }
        check(response.error_code, response.error_message.as_deref())?;
        let acls = self.acls.insert(BTreeSet::new());
        acls.extend(stored_memberships(admin).await?);
        for resource in &response.resources {
            for entry in &resource.acls {
                match to_acl(resource, entry) {
                    Some(acl) if scope.has_acl(&acl) => _ = acls.insert(acl),
                    Some(acl) => self.skipped.push(("ACLs outside the mirror", acl.to_string())),
                    None => self.skipped.push(("ACLs of an unknown type", resource.resource_name.to_string())),
                }
            }
        }
        let unmatched = admin.unmatched(acls.iter().map(|acl| &*acl.principal).collect()).await?;
        self.unmatched = unmatched.into_iter().map(|(principal, why)| (principal.to_owned(), why)).collect();
        Ok(())
    }

    async fn read_offsets(&mut self, admin: &Admin, scope: &Scope) -> Result<()> {
        let mut groups = Vec::new();
        for group in admin.all_groups().await? {
            if scope.has_group(&group.name) {
                groups.push(group);
            } else {
                self.skipped.push((OTHER_GROUPS, group.name));
            }
        }
        let reads = stream::iter(&groups).map(async |group| {
            offsets_of(admin, group).await.map_err(|error| error.about(format_args!("group {}", group.name)))
        });
        let mut reads = reads.buffer_unordered(WIDTH);
        while let Some(offsets) = reads.try_next().await? {
            for (at, offset) in offsets.into_iter().filter(|(at, _)| self.topics.contains_key(&at.topic)) {
                if scope.has_offsets(&at.group, &at.topic) {
                    self.offsets.insert(at, offset);
                } else {
                    self.skipped.push((OTHER_GROUPS, format!("{} in {}", at.group, at.topic)));
                }
            }
        }
        Ok(())
    }
}

async fn offsets_of(admin: &Admin, group: &GroupListing) -> Result<Offsets> {
    // A portable client does not learn the group's type.
    if group.protocol_type == "share" {
        return start_offsets_of(admin, group).await;
    }
    let request = OffsetFetchRequest { group_id: group.name.as_str().into(), topics: None, ..Default::default() };
    // The newest version of Kafka 2.1.
    let response = admin.send(Target::Broker(group.coordinator), &request, 5).await?;
    check(response.error_code, None)?;
    let mut offsets = Offsets::new();
    for topic in &response.topics {
        for found in &topic.partitions {
            check(found.error_code, None)?;
            if found.committed_offset >= 0 {
                let partition = found.partition_index;
                let topic = topic.name.to_string();
                let at = GroupPartition { group: group.name.clone(), is_share: false, topic, partition };
                offsets.insert(at, found.committed_offset);
            }
        }
    }
    Ok(offsets)
}

async fn start_offsets_of(admin: &Admin, group: &GroupListing) -> Result<Offsets> {
    let ids = vec![group.name.as_str().into()];
    let mut offsets = Offsets::new();
    for (_, starts) in admin.committed(Target::Broker(group.coordinator), GroupType::Share, ids).await? {
        for GroupOffset { topic, partition, committed, .. } in starts? {
            let at = GroupPartition { group: group.name.clone(), is_share: true, topic, partition };
            offsets.extend(committed.map(|start| (at, start)));
        }
    }
    Ok(offsets)
}

fn to_acl(resource: &DescribeAclsResource, entry: &AclDescription) -> Option<Acl> {
    Some(Acl {
        resource_type: ResourceType::from_id(resource.resource_type)?,
        resource_name: resource.resource_name.clone(),
        pattern_type: PatternType::from_id(resource.pattern_type)?,
        principal: entry.principal.clone(),
        host: entry.host.clone(),
        operation: AclOperation::from_id(entry.operation)?,
        allows: entry.permission_type == Permission::Allow as i8,
    })
}
