//! What the copy's mirrors of the source select, and how far they are. Without a mirror, everything is in scope.

use std::collections::BTreeMap;

use goatq_admin::{Admin, Result};
use goatq_config::schemas;
use goatq_metadata::decide::mirrors::Principals;
use goatq_metadata::image::{Acl, PatternType, ResourceType};
use goatq_rpc::mirror::{MirrorSelection, MirrorState, MirrorStatus};
use goatq_runtime::re2::{Alphabet, Pattern};

use crate::{Selection, failed};

struct Mirror {
    topics: Pattern,
    excluded_topics: Pattern,
    groups: Pattern,
    acls: bool,
    is_running: bool,
}

impl Mirror {
    fn has_topic(&self, name: &str) -> bool {
        self.topics.matches(name) && !self.excluded_topics.matches(name)
    }

    /// A mirror leaves out the grants on single topics and groups that it does not copy.
    fn has_acl(&self, acl: &Acl) -> bool {
        let name = &*acl.resource_name;
        match acl.resource_type {
            _ if !acl.allows || acl.pattern_type != PatternType::Literal || name == "*" => true,
            ResourceType::Topic if name.starts_with(schemas::SUBJECT_ACL_PREFIX) => self.has_topic(schemas::TOPIC),
            ResourceType::Topic => self.has_topic(name),
            ResourceType::Group => self.groups.matches(name),
            _ => true,
        }
    }
}

#[derive(Default)]
pub(super) struct Scope {
    mirrors: Vec<Mirror>,
    /// The mirrors' topics, with the high watermark of each partition that follows the source.
    topics: BTreeMap<String, BTreeMap<i32, i64>>,
    /// How many partitions of each topic the mirrors have reported.
    reported: BTreeMap<String, usize>,
    /// Whether a partition is about to follow the source again, as after a leader change.
    pub(super) is_recovering: bool,
    pub(super) problems: Vec<String>,
    pub(super) principals: Principals,
}

impl Scope {
    pub(super) async fn read(copy: &Admin, source_id: &str) -> Result<Self> {
        let mut scope = Self::default();
        if copy.is_goatq().await? {
            let mirrors = copy.retrying(|| copy.mirrors()).await?.into_iter();
            mirrors.filter(|mirror| mirror.source_cluster_id == source_id).try_for_each(|mirror| scope.add(mirror))?;
        }
        Ok(scope)
    }

    pub(super) fn add(&mut self, status: MirrorStatus) -> Result<()> {
        self.problems.extend(status.all_problems().iter().map(|problem| format!("mirror {}: {problem}", status.name)));
        let MirrorSelection { topics, excluded_topics, groups, acls, principals } = status.selection;
        self.principals.mapped.extend(principals.mapped);
        self.principals.accepted.extend(principals.accepted);
        let compile = |text: &str| Pattern::new(text, Alphabet::Unicode).map_err(failed);
        self.mirrors.push(Mirror {
            topics: compile(&topics)?,
            excluded_topics: compile(&excluded_topics)?,
            groups: compile(&groups)?,
            acls,
            is_running: status.state != MirrorState::Promoted,
        });
        for partition in status.partitions {
            *self.reported.entry(partition.topic.to_string()).or_default() += 1;
            let ends = self.topics.entry(partition.topic.to_string()).or_default();
            match partition.state {
                MirrorState::Mirroring => _ = ends.insert(partition.partition, partition.end_offset),
                MirrorState::Starting | MirrorState::Retrying => self.is_recovering = true,
                MirrorState::Stopped | MirrorState::Promoted => {}
            }
        }
        Ok(())
    }

    fn any(&self, selects: impl Fn(&Mirror) -> bool) -> bool {
        self.mirrors.is_empty() || self.mirrors.iter().any(selects)
    }

    pub(super) fn is_running(&self) -> bool {
        self.mirrors.iter().any(|mirror| mirror.is_running)
    }

    /// `--topics` overrides the mirrors' patterns.
    pub(super) fn includes(&self, topic: &str, selection: &Selection) -> bool {
        !selection.topics.is_empty() || self.topics.contains_key(topic) || self.any(|mirror| mirror.has_topic(topic))
    }

    /// Returns whether a running mirror has yet to report some of a topic's first `partitions`.
    pub(super) fn is_adding(&self, topic: &str, partitions: usize) -> bool {
        self.reported.get(topic).copied().unwrap_or(0) < partitions
            && self.mirrors.iter().any(|mirror| mirror.is_running && mirror.has_topic(topic))
    }

    /// Returns whether a topic of the copy is known not to come from the source.
    pub(super) fn is_own_topic(&self, name: &str) -> bool {
        !self.mirrors.is_empty() && !self.topics.contains_key(name)
    }

    pub(super) fn has_group(&self, name: &str) -> bool {
        self.any(|mirror| mirror.groups.matches(name))
    }

    /// Mirrors of different topics may select different groups.
    pub(super) fn has_offsets(&self, group: &str, topic: &str) -> bool {
        let mirrors = || self.mirrors.iter().filter(|mirror| mirror.has_topic(topic));
        mirrors().next().is_none() || mirrors().any(|mirror| mirror.groups.matches(group))
    }

    pub(super) fn has_acls(&self) -> bool {
        self.any(|mirror| mirror.acls)
    }

    pub(super) fn has_acl(&self, acl: &Acl) -> bool {
        self.any(|mirror| mirror.acls && mirror.has_acl(acl))
    }

    /// Returns the copy's high watermark, if a mirror is copying the partition.
    pub(super) fn mirrored_end(&self, topic: &str, partition: i32) -> Option<i64> {
        self.topics.get(topic)?.get(&partition).copied()
    }
}
