//! Groups of every type, with their members, offsets and lag.

mod committed;
mod members;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use futures_util::future::{LocalBoxFuture, join_all};
use goatq_config::internal_topic::InternalTopic;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::{
    DeleteGroupsRequest, DescribeClusterRequest, DescribeGroupsRequest, FindCoordinatorRequest, ListGroupsRequest,
};
use serde::Serialize;

use super::offsets::Offsets;
use super::{Admin, AdminError, ErrorKind, Result, Target, check, single};

/// Why a queue's group cannot be deleted.
pub(crate) const IS_QUEUE: &str = "it is a queue, whose jobs would reach no worker; use `goatq queue delete`";

const MAX_GROUPS_PER_REQUEST: usize = 500;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum GroupType {
    Classic,
    Consumer,
    Share,
    Streams,
}

#[derive(Debug, Clone, Serialize)]
pub struct GroupListing {
    pub name: String,
    #[serde(rename = "type")]
    pub group_type: GroupType,
    pub protocol_type: String,
    pub state: String,
    pub coordinator: i32,
}

#[derive(Debug, Clone, Serialize)]
pub struct Group {
    #[serde(flatten)]
    pub listing: GroupListing,
    /// The sum over the partitions with an offset. Unknown if there is none, or if the lag of one is unknown.
    pub lag: Option<i64>,
    pub members: Vec<Member>,
    /// The partitions that are assigned or have an offset, sorted.
    pub offsets: Vec<GroupOffset>,
    /// Why members or offsets are missing.
    pub error: Option<AdminError>,
}

#[derive(Debug, Clone, Serialize)]
pub struct Member {
    pub id: String,
    pub instance_id: Option<String>,
    pub client_id: String,
    pub host: String,
    pub assignment: BTreeMap<String, Vec<i32>>,
}

#[derive(Debug, Clone, Default, Serialize)]
pub struct GroupOffset {
    pub topic: String,
    pub partition: i32,
    /// For a share group, the share-partition start offset.
    pub committed: Option<i64>,
    pub end_offset: Option<i64>,
    /// Offsets left to consume. Deleted records do not count.
    pub lag: Option<i64>,
    /// The id of the member that reads the partition; in a share group, of one of them.
    pub member: Option<String>,
}

/// The results of a batched request, by group id.
type ByGroup<T> = BTreeMap<String, Result<Vec<T>>>;

impl GroupType {
    pub fn from_name(name: &str) -> Option<Self> {
        let all = [Self::Classic, Self::Consumer, Self::Share, Self::Streams];
        all.into_iter().find(|group_type| group_type.to_string().eq_ignore_ascii_case(name))
    }
}

impl fmt::Display for GroupType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

impl Group {
    fn new(listing: GroupListing, members: Result<Vec<Member>>, offsets: Result<Vec<GroupOffset>>) -> Self {
        let error = members.as_ref().err().or(offsets.as_ref().err());
        let error = error.map(|error| error.clone().about(format_args!("group {}", listing.name)));
        let members = members.unwrap_or_default();
        let keyed = |offset: GroupOffset| ((offset.topic.clone(), offset.partition), offset);
        let mut offsets: BTreeMap<_, _> = offsets.unwrap_or_default().into_iter().map(keyed).collect();
        for member in &members {
            for (topic, partitions) in &member.assignment {
                for &partition in partitions {
                    let unread = || GroupOffset { topic: topic.clone(), partition, ..Default::default() };
                    offsets.entry((topic.clone(), partition)).or_insert_with(unread).member = Some(member.id.clone());
                }
            }
        }
        Self { listing, lag: None, members, offsets: offsets.into_values().collect(), error }
    }

    fn compute_lag(&mut self, starts: &Offsets, ends: &Offsets) {
        for offset in &mut self.offsets {
            offset.end_offset = ends.get(&offset.topic, offset.partition);
            let next = offset.committed.zip(starts.get(&offset.topic, offset.partition)).map(|(a, b)| a.max(b));
            let remaining = offset.end_offset.zip(next).map(|(end, next)| end.saturating_sub(next).max(0));
            // A share group's own figure also leaves out the records that were acknowledged out of order.
            offset.lag = offset.lag.into_iter().chain(remaining).min();
        }
        let lags = self.offsets.iter().filter(|offset| offset.committed.is_some()).map(|offset| offset.lag);
        self.lag = lags.reduce(|sum, lag| Some(sum?.saturating_add(lag?))).flatten();
    }
}

fn take<T>(results: &mut Result<ByGroup<T>>, group: &str) -> Result<Vec<T>> {
    let results = results.as_mut().map_err(|error| error.clone())?;
    results.remove(group).unwrap_or_else(|| Err(ErrorCode::GroupIdNotFound.into()))
}

impl Admin {
    /// Lists the groups that the user may describe, sorted by name.
    pub(crate) async fn list_groups(&self) -> Result<Vec<GroupListing>> {
        self.retrying(|| async {
            let brokers = self.cluster().await?.live_brokers();
            Ok(self.listings(brokers).await?.into_values().collect())
        })
        .await
    }

    /// Like [`Self::list_groups`], but fails unless the list is complete. ListGroups silently leaves out a partition of
    /// `__consumer_offsets` that has no leader or is changing it.
    pub async fn all_groups(&self) -> Result<Vec<GroupListing>> {
        let leaders = self.offsets_leaders().await?;
        let brokers = leaders.iter().copied().chain(self.cluster().await?.live_brokers()).collect::<BTreeSet<_>>();
        let listings = self.listings(brokers.into_iter().collect()).await?;
        if self.offsets_leaders().await? != leaders {
            return Err(AdminError::new(ErrorKind::Unreachable, "a group coordinator has moved"));
        }
        Ok(listings.into_values().collect())
    }

    /// Returns the leader of each partition of `__consumer_offsets`, once each has confirmed that it leads.
    async fn offsets_leaders(&self) -> Result<Vec<i32>> {
        let mut topics = self.topics(None).await?;
        topics.retain(|topic| topic.name == InternalTopic::ConsumerOffsets.name());
        let Some(topic) = topics.first() else { return Ok(Vec::new()) };
        let (_, ends) = self.log_bounds(&topics, false).await;
        let confirmed = |index| ends.require(&topic.name, index).and_then(|_| topic.leader(index));
        topic.indexes().into_iter().map(confirmed).collect()
    }

    async fn listings(&self, brokers: Vec<i32>) -> Result<BTreeMap<String, GroupListing>> {
        let requests = brokers.into_iter().map(|id| (id, ListGroupsRequest::default())).collect();
        let mut listings = BTreeMap::new();
        for (coordinator, response) in self.query_each(requests, 5).await {
            let response = response?;
            check(response.error_code, None)?;
            for group in response.groups {
                let listing = GroupListing {
                    name: group.group_id.to_string(),
                    group_type: GroupType::from_name(&group.group_type).unwrap_or(GroupType::Classic),
                    protocol_type: group.protocol_type.to_string(),
                    state: group.group_state.to_string(),
                    coordinator,
                };
                listings.insert(listing.name.clone(), listing);
            }
        }
        Ok(listings)
    }

    /// Returns the distinct coordinators of the groups.
    async fn coordinators(&self, groups: &[String]) -> Result<Vec<i32>> {
        let coordinator_keys = groups.iter().map(|group| group.as_str().into()).collect();
        let request = FindCoordinatorRequest { coordinator_keys, ..Default::default() };
        let mut brokers = BTreeSet::new();
        for found in self.look_up(&request, 4).await?.coordinators {
            check(found.error_code, None)
                .map_err(|error| error.needing_on_group("Describe").about(format_args!("group {}", found.key)))?;
            brokers.insert(found.node_id);
        }
        Ok(brokers.into_iter().collect())
    }

    pub(crate) async fn coordinator(&self, group: &str) -> Result<Target> {
        single(self.coordinators(&[group.to_owned()]).await?).map(Target::Broker)
    }

    async fn find_groups(&self, names: &[String]) -> Result<Vec<GroupListing>> {
        let brokers = self.coordinators(names).await?;
        let mut listings = self.listings(brokers).await?;
        let mut found = Vec::new();
        for name in BTreeSet::from_iter(names) {
            found.push(match listings.remove(name) {
                Some(listing) => listing,
                None => self.find_unlisted_group(name).await?,
            });
        }
        Ok(found)
    }

    /// ListGroups silently leaves out a group whose coordinator is moving. The group is absent only if a broker that
    /// coordinates it before and after the request does not list it.
    async fn find_unlisted_group(&self, name: &str) -> Result<GroupListing> {
        let broker = single(self.coordinators(&[name.to_owned()]).await?)?;
        self.confirm_coordinator(broker, name).await?;
        if let Some(listing) = self.listings(vec![broker]).await?.remove(name) {
            return Ok(listing);
        }
        self.confirm_coordinator(broker, name).await?;
        Err(AdminError::from(ErrorCode::GroupIdNotFound).about(format_args!("group {name}")))
    }

    /// Fails with a transient error unless the broker coordinates the group, which need not exist.
    async fn confirm_coordinator(&self, broker: i32, name: &str) -> Result<()> {
        let request = DescribeGroupsRequest { groups: vec![name.into()], ..Default::default() };
        let response = self.send(Target::Broker(broker), &request, 5).await?;
        check(single(response.groups)?.error_code, None).map_err(|error| error.about(format_args!("group {name}")))
    }

    /// Describes the named groups, or all that the user may describe, sorted by name.
    pub fn groups<'a>(&'a self, names: Option<&'a [String]>) -> LocalBoxFuture<'a, Result<Vec<Group>>> {
        Box::pin(async move {
            let listings = match names {
                Some(names) => self.retrying(|| self.find_groups(names)).await?,
                None => self.list_groups().await?,
            };
            self.describe_groups(listings).await
        })
    }

    /// Describes the groups whose names are selected, sorted. Fails if a missing coordinator may hide one.
    pub fn groups_where<'a>(&'a self, selects: &'a dyn Fn(&str) -> bool) -> LocalBoxFuture<'a, Result<Vec<Group>>> {
        Box::pin(async move {
            let mut listings = self.retrying(|| self.all_groups()).await?;
            listings.retain(|listing| selects(&listing.name));
            self.describe_groups(listings).await
        })
    }

    /// Describes the share groups among `names`. Leaves out a name that it cannot look up, and does not retry.
    pub async fn share_groups_among(&self, names: &[String]) -> Vec<Group> {
        let find = async || self.listings(self.coordinators(names).await?).await;
        let mut listings = Vec::from_iter(find().await.unwrap_or_default().into_values());
        listings.retain(|listing| listing.group_type == GroupType::Share && names.contains(&listing.name));
        if listings.is_empty() {
            return Vec::new();
        }
        Box::pin(self.describe_groups(listings)).await.unwrap_or_default()
    }

    pub(crate) async fn describe_groups(&self, listings: Vec<GroupListing>) -> Result<Vec<Group>> {
        let mut batches: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for listing in listings {
            batches.entry((listing.coordinator, listing.group_type)).or_default().push(listing);
        }
        let batches =
            batches.into_iter().map(|((id, group_type), listings)| self.describe_batch(id, group_type, listings));
        let mut groups: Vec<_> = join_all(batches).await.into_iter().flatten().collect();
        groups.sort_by(|a, b| a.listing.name.cmp(&b.listing.name));
        let names: BTreeSet<_> = groups.iter().flat_map(|group| &group.offsets).map(|offset| &offset.topic).collect();
        let names: Vec<_> = names.into_iter().cloned().collect();
        let topics = self.retrying(|| self.metadata(Some(&names), false)).await?;
        let topics: Vec<_> = topics.into_iter().flatten().collect();
        let (starts, ends) = self.log_bounds(&topics, false).await;
        groups.iter_mut().for_each(|group| group.compute_lag(&starts, &ends));
        Ok(groups)
    }

    async fn describe_batch(&self, coordinator: i32, group_type: GroupType, listings: Vec<GroupListing>) -> Vec<Group> {
        let target = Target::Broker(coordinator);
        let mut groups = Vec::new();
        for chunk in listings.chunks(MAX_GROUPS_PER_REQUEST) {
            let ids: Vec<_> = chunk.iter().map(|listing| listing.name.as_str().into()).collect();
            let (mut members, mut offsets) =
                tokio::join!(self.members(target, group_type, ids.clone()), self.committed(target, group_type, ids));
            for listing in chunk {
                let name = &listing.name;
                groups.push(Group::new(listing.clone(), take(&mut members, name), take(&mut offsets, name)));
            }
        }
        groups
    }

    pub async fn group(&self, name: &str) -> Result<Group> {
        self.retrying(|| async {
            let mut group = single(self.groups(Some(&[name.to_owned()])).await?)?;
            group.error.take().map_or(Ok(group), Err)
        })
        .await
    }

    /// Returns whether the user has Describe on the cluster, without which ListGroups leaves groups out.
    pub async fn may_list_all_groups(&self) -> Result<bool> {
        const DESCRIBE: i32 = 1 << 8;
        let request = DescribeClusterRequest { include_cluster_authorized_operations: true, ..Default::default() };
        self.call(Target::Any, &request, 0, |response| Ok(response.cluster_authorized_operations & DESCRIBE != 0)).await
    }

    pub async fn is_idle_share_group(&self, name: &str) -> bool {
        self.share_group(name).await.is_ok_and(|group| group.members.is_empty())
    }

    /// Deletes a group that has no members and is no queue, with its offsets.
    pub async fn delete_group(&self, name: &str) -> Result<()> {
        let request = DeleteGroupsRequest { groups_names: vec![name.into()] };
        self.changing(|| async {
            let response = self.send(self.coordinator(name).await?, &request, 2).await?;
            let code = single(response.results)?.error_code;
            let checked = match code == ErrorCode::NonEmptyGroup.code() && self.is_idle_share_group(name).await {
                true => Err(AdminError::new(ErrorKind::Conflict, IS_QUEUE)),
                false => check(code, None).map_err(|error| error.needing_on_group("Delete")),
            };
            checked.map_err(|error| error.about(format_args!("group {name}")))
        })
        .await
    }
}
