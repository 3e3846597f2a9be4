//! The sticky task assignor.
//!
//! 1. Members differ by at most one in their stateful active tasks, and by at most one in all active tasks. No process
//!    gets more than its share, rounded up.
//! 2. Within those limits a task stays where it is, or else moves to a process that has its state.
//! 3. Each copy of a task is on another process, and standbys prefer processes with other values of the client tags.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use bytestring::ByteString;
use goatq_protocol::message::streams_group_heartbeat::TaskOffset;

use super::topics::TaskCount;
use crate::group::state::streams::{TaskId, Tasks};

/// Kafka's name for this assignor.
pub(super) const NAME: &str = "sticky";
/// Bounds the passes over the standbys. Each costs one step per standby and member.
const MAX_BALANCING_ROUNDS: usize = 8;

/// What the assignor knows of a member.
pub(super) struct MemberSpec<'a> {
    pub(super) process: &'a str,
    /// The member's value for each rack-aware tag.
    pub(super) tags: Vec<Option<&'a str>>,
    pub(super) previous: &'a Tasks,
    pub(super) offsets: &'a [TaskOffset],
}

/// How recent a member's state of a task is, most recent first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Recency {
    Active,
    Standby,
    OnDisk(Reverse<i64>),
}

/// Members and processes are identified by index.
struct Placement<'a> {
    members: &'a [MemberSpec<'a>],
    process_of: Vec<usize>,
    members_of: Vec<Vec<usize>>,
    /// The members that have state of each task, most recent first.
    state_holders: BTreeMap<TaskId, Vec<(Recency, usize)>>,
    /// The members that each task is placed on.
    owners: BTreeMap<TaskId, Vec<usize>>,
    /// How many active tasks of the first member have a copy on the second.
    backups: BTreeMap<(usize, usize), usize>,
    process_load: Vec<usize>,
    result: Vec<Tasks>,
}

/// Every member gets `base` active tasks, and `spare` members get one more.
struct Quota {
    base: usize,
    spare: usize,
    spare_by_process: Vec<usize>,
}

/// Returns the tasks of each member, in the order of `members`.
pub(super) fn assign(
    members: &[MemberSpec<'_>],
    subtopologies: &BTreeMap<ByteString, TaskCount>,
    standby_replicas: usize,
) -> Vec<Tasks> {
    if members.is_empty() {
        return Vec::new();
    }
    let tasks = |is_stateful| -> Vec<TaskId> {
        let selected = subtopologies.iter().filter(|(_, tasks)| tasks.is_stateful == is_stateful);
        selected.flat_map(|(id, tasks)| (0..tasks.count).map(|partition| (id.clone(), partition))).collect()
    };
    let stateful = tasks(true);
    let mut placement = Placement::new(members);
    placement.place_active(stateful.clone());
    placement.place_active(tasks(false));
    placement.place_standbys(&stateful, standby_replicas.min(placement.members_of.len() - 1));
    placement.result
}

impl<'a> Placement<'a> {
    fn new(members: &'a [MemberSpec<'a>]) -> Self {
        let mut processes = BTreeMap::new();
        let mut process_of = Vec::new();
        let mut members_of = Vec::new();
        let mut state_holders: BTreeMap<TaskId, Vec<_>> = BTreeMap::new();
        for (index, member) in members.iter().enumerate() {
            let process = *processes.entry(member.process).or_insert(members_of.len());
            members_of.resize(processes.len(), Vec::new());
            members_of[process].push(index);
            process_of.push(process);
            let mut hold = |task, recency| state_holders.entry(task).or_default().push((recency, index));
            member.previous.active.iter().for_each(|task| hold(task.clone(), Recency::Active));
            member.previous.standby.iter().for_each(|task| hold(task.clone(), Recency::Standby));
            for task in member.offsets {
                hold((task.subtopology_id.clone(), task.partition), Recency::OnDisk(Reverse(task.offset)));
            }
        }
        state_holders.values_mut().for_each(|holders| holders.sort_unstable());
        let process_load = vec![0; members_of.len()];
        let result = vec![Tasks::default(); members.len()];
        Self {
            members,
            process_of,
            members_of,
            state_holders,
            owners: BTreeMap::new(),
            backups: BTreeMap::new(),
            process_load,
            result,
        }
    }

    fn load(&self, member: usize) -> usize {
        self.result[member].active.len() + self.result[member].standby.len()
    }

    /// Orders members by their load, then by the load per thread of their process.
    fn load_rank(&self, member: usize) -> (usize, usize) {
        let process = self.process_of[member];
        (self.load(member), self.process_load[process] * self.members.len() / self.members_of[process].len())
    }

    fn holders(&self, task: &TaskId) -> impl Iterator<Item = (Recency, usize)> {
        self.state_holders.get(task).into_iter().flatten().copied()
    }

    /// Returns the members that have the task's state, each followed by the members that share its state directory.
    fn near_state(&self, task: &TaskId) -> impl Iterator<Item = usize> {
        let siblings = |member: usize| self.members_of[self.process_of[member]].iter().copied();
        self.holders(task).flat_map(move |(_, member)| std::iter::once(member).chain(siblings(member)))
    }

    /// Places a copy of a task. The first copy is the active one.
    fn place(&mut self, task: &TaskId, member: usize) {
        let owners = self.owners.entry(task.clone()).or_default();
        let tasks = &mut self.result[member];
        let role = if owners.is_empty() { &mut tasks.active } else { &mut tasks.standby };
        role.insert(task.clone());
        owners.push(member);
        *self.backups.entry((owners[0], member)).or_default() += 1;
        self.process_load[self.process_of[member]] += 1;
    }

    fn quota(&self, new_tasks: usize) -> Quota {
        let total = self.owners.len() + new_tasks;
        let count = self.members.len();
        let base = total / count;
        let spare = total % count;
        let spare_by_process = self.members_of.iter().map(|members| (spare * members.len()).div_ceil(count)).collect();
        let mut quota = Quota { base, spare, spare_by_process };
        (0..count).for_each(|member| self.charge(&mut quota, member));
        quota
    }

    fn charge(&self, quota: &mut Quota, member: usize) {
        if self.load(member) > quota.base {
            quota.spare -= 1;
            quota.spare_by_process[self.process_of[member]] -= 1;
        }
    }

    fn has_capacity(&self, quota: &Quota, member: usize) -> bool {
        let has_spare = quota.spare > 0 && quota.spare_by_process[self.process_of[member]] > 0;
        self.load(member) < quota.base + usize::from(has_spare)
    }

    fn place_active(&mut self, mut tasks: Vec<TaskId>) {
        let mut quota = self.quota(tasks.len());
        let mut pass = |tasks: &mut Vec<TaskId>, choose: fn(&Self, &Quota, &TaskId) -> Option<usize>| {
            tasks.retain(|task| {
                let Some(member) = choose(self, &quota, task) else { return true };
                self.place(task, member);
                self.charge(&mut quota, member);
                false
            });
        };
        // A member with too many tasks gives up some of every subtopology.
        tasks.sort_by_key(|(_, partition)| *partition);
        pass(&mut tasks, |this, quota, task| {
            let (recency, member) = this.holders(task).next()?;
            (recency == Recency::Active && this.has_capacity(quota, member)).then_some(member)
        });
        pass(&mut tasks, |this, quota, task| this.near_state(task).find(|member| this.has_capacity(quota, *member)));
        // Consecutive tasks go to different members, which spreads each subtopology.
        tasks.sort_unstable();
        pass(&mut tasks, |this, quota, _| {
            let candidates = (0..this.members.len()).filter(|member| this.has_capacity(quota, *member));
            candidates.min_by_key(|member| this.load_rank(*member))
        });
    }

    /// Counts the tag values that a member shares with a task's owners. Returns `None` if its process is among them.
    fn shared_tags(&self, task: &TaskId, member: usize) -> Option<usize> {
        self.tags_shared_with(self.owners.get(task)?, member)
    }

    fn tags_shared_with(&self, owners: &[usize], member: usize) -> Option<usize> {
        let shared = |owner: &usize| {
            let pairs = self.members[*owner].tags.iter().zip(&self.members[member].tags);
            let same = pairs.filter(|(theirs, own)| own.is_none() || theirs == own).count();
            (self.process_of[*owner] != self.process_of[member]).then_some(same)
        };
        owners.iter().map(shared).sum()
    }

    /// A standby stays near its state, unless a member with two tasks fewer or with better tags can take it.
    fn place_standbys(&mut self, tasks: &[TaskId], replicas: usize) {
        let mut copies: Vec<&TaskId> = (0..replicas).flat_map(|_| tasks).collect();
        let passes: [fn(&Self, &TaskId) -> _; 3] = [
            |this, task| {
                let standbys = this.holders(task).filter(|(recency, _)| *recency == Recency::Standby);
                standbys.map(|(_, member)| member).find(|member| this.shared_tags(task, *member).is_some())
            },
            |this, task| this.near_state(task).find(|member| this.shared_tags(task, *member).is_some()),
            Self::best_standby,
        ];
        let mut placed = Vec::new();
        for choose in passes {
            copies.retain(|task| {
                let Some(member) = choose(self, task) else { return true };
                self.place(task, member);
                placed.push((*task, member));
                false
            });
        }
        for _ in 0..MAX_BALANCING_ROUNDS {
            let mut is_balanced = true;
            // New standbys move first, because they have no state to lose.
            for (task, member) in placed.iter_mut().rev() {
                self.remove_standby(task, *member);
                let cost = |member| (self.shared_tags(task, member), self.load(member));
                if let Some(better) = self.best_standby(task).filter(|best| cost(*best) < cost(*member)) {
                    (*member, is_balanced) = (better, false);
                }
                self.place(task, *member);
            }
            if is_balanced {
                break;
            }
        }
    }

    /// Spreads the standbys of each member's tasks, so that the others can take them over without losing balance.
    fn best_standby(&self, task: &TaskId) -> Option<usize> {
        let owners = self.owners.get(task)?;
        let count = self.members.len();
        let active = *owners.first()?;
        let cost = |member| Some((self.tags_shared_with(owners, member)?, self.load(member)));
        let lowest = (0..count).filter_map(cost).min()?;
        let candidates = (active..count).chain(0..active).filter(|member| cost(*member) == Some(lowest));
        candidates.min_by_key(|member| self.backups.get(&(active, *member)).unwrap_or(&0))
    }

    fn remove_standby(&mut self, task: &TaskId, member: usize) {
        let Some(owners) = self.owners.get_mut(task) else { return };
        owners.retain(|owner| *owner != member);
        self.backups.entry((owners[0], member)).and_modify(|count| *count -= 1);
        self.result[member].standby.remove(task);
        self.process_load[self.process_of[member]] -= 1;
    }
}
