//! Method names of earlier releases, kept so that programs written against them still compile.

use std::time::Duration;

use crate::balance::BalanceSettings;
use crate::balance::schedule::{BalanceSchedule, DueWork};
use crate::decide::directories::ReportDirectories;
use crate::decide::losses::ShortReplica;
use crate::election::{Change, Reassigned, RestartState};
use crate::image::{BrokerImage, MetadataImage, PartitionImage};
use crate::liveness::{BrokerHeartbeat, BrokerSessions, LostNodes};
use crate::planted::Planted;
use crate::raft::network::LeaderCall;

impl BalanceSchedule {
    #[deprecated(note = "use `poll`")]
    pub fn look(&mut self, image: &MetadataImage, settings: &BalanceSettings, now: Duration) -> DueWork {
        self.poll(image, settings, now)
    }

    #[deprecated(note = "use `next_wakeup`")]
    pub fn wake(&self, settings: &BalanceSettings, now: Duration) -> Duration {
        self.next_wakeup(settings, now)
    }

    #[deprecated(note = "use `ACTIVE_INTERVAL`")]
    pub const PACE: Duration = Self::ACTIVE_INTERVAL;
}

impl ReportDirectories {
    #[deprecated(note = "use `differs_from`")]
    pub fn is_news(&self, broker: &BrokerImage) -> bool {
        self.differs_from(broker)
    }
}

impl ShortReplica {
    #[deprecated(note = "use `restart_state`")]
    pub fn returning(&self) -> RestartState {
        self.restart_state()
    }
}

impl Reassigned {
    #[deprecated(note = "use `cancelled`")]
    pub fn back(partition: &PartitionImage) -> Self {
        Self::cancelled(partition)
    }
}

impl<'a> Change<'a> {
    #[deprecated(note = "use `offline`")]
    pub fn gone(self, replica: i32, alive: impl Fn(i32) -> bool) -> Self {
        self.offline(replica, alive)
    }

    #[deprecated(note = "use `bumps_leader_epoch`")]
    pub fn leads_anew(&self) -> bool {
        self.bumps_leader_epoch()
    }
}

impl BrokerHeartbeat {
    #[deprecated(note = "use `directory_changes`")]
    pub fn directories_news(&self, broker: &BrokerImage) -> Option<ReportDirectories> {
        self.directory_changes(broker)
    }
}

impl BrokerSessions {
    #[deprecated(note = "use `record_heartbeat`")]
    pub fn heard(&mut self, id: i32, epoch: i64, applied: i64, now: Duration) {
        self.record_heartbeat(id, epoch, applied, now)
    }

    #[deprecated(note = "use `check_handover`")]
    pub fn gave_up(&mut self, (id, epoch): (i32, i64), index: i64, local_applied: i64) -> Result<(), Vec<i32>> {
        self.check_handover((id, epoch), index, local_applied)
    }

    #[deprecated(note = "use `next_expiry`")]
    pub fn next_end(&self) -> Option<Duration> {
        self.next_expiry()
    }
}

impl LostNodes {
    #[deprecated(note = "use `record_contact`")]
    pub fn heard(&mut self, id: i32) {
        self.record_contact(id)
    }

    #[deprecated(note = "use `suspected`")]
    pub fn unheard(&self) -> impl Iterator<Item = i32> + '_ {
        self.suspected()
    }
}

impl Planted {
    #[deprecated(note = "use `truncates_to_high_watermark`")]
    pub fn cuts_to_high_watermark(self) -> bool {
        self.truncates_to_high_watermark()
    }

    #[deprecated(note = "use `accepts_stale_controller`")]
    pub fn obeys_the_deposed(self) -> bool {
        self.accepts_stale_controller()
    }
}

impl LeaderCall {
    #[deprecated(note = "use `is_heartbeat`")]
    pub fn is_of_life(&self) -> bool {
        self.is_heartbeat()
    }
}
