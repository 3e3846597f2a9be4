//! Long polls wait on the broker that has their connection, where they take no message and hold nothing on a leader.
//!
//! The polls of a queue stand in line in its room. For the first, the room asks each leader to respond when it has a
//! message. That poll then receives like a new request, and the next becomes the first.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytestring::ByteString;
use goatq_api::relay::User;
use goatq_rpc::queue_messages::WAIT;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use crate::call::Call;
use crate::leaders::{ask, request};
use crate::metrics::Counted;
use crate::queue::Queue;

/// How soon the first poll notices a new leader, and how long the room waits after a leader has failed.
const RECHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The rooms that have a poll or a request to a leader, by queue.
#[derive(Default)]
pub(crate) struct Rooms(Arc<Mutex<BTreeMap<ByteString, Weak<Room>>>>);

pub(crate) struct Room {
    rooms: Rooms,
    queue: ByteString,
    line: tokio::sync::Mutex<()>,
    /// The leaders that have been asked, and have not responded.
    watched: Mutex<BTreeSet<i32>>,
    responded: Notify,
}

impl Rooms {
    fn enter(&self, queue: &ByteString) -> Arc<Room> {
        let mut rooms = self.0.lock();
        rooms.get(queue).and_then(Weak::upgrade).unwrap_or_else(|| {
            let (line, watched, responded) = Default::default();
            let room = Arc::new(Room { rooms: Self(self.0.clone()), queue: queue.clone(), line, watched, responded });
            rooms.insert(queue.clone(), Arc::downgrade(&room));
            room
        })
    }
}

impl Drop for Room {
    fn drop(&mut self) {
        let mut rooms = self.rooms.0.lock();
        // A new room may have taken its place.
        if rooms.get(&self.queue).is_some_and(|room| room.strong_count() == 0) {
            rooms.remove(&self.queue);
        }
    }
}

impl Call {
    /// Waits until a receive may find a message, or may fail.
    pub(crate) async fn wait_for_messages(&self, queue: &Queue) {
        let (room, _counted) = (self.sqs.rooms.enter(&queue.name), Counted::new(&self.sqs.metrics.waiting));
        self.waits.notify_waiters();
        let _first = room.line.lock().await;
        while let Ok(leaders) = self.leaders(queue) {
            for (leader, partitions) in leaders {
                self.watch(&room, queue, leader, partitions);
            }
            if timeout(RECHECK_INTERVAL, room.responded.notified()).await.is_ok() {
                return;
            }
        }
    }

    /// Asks a leader unless the room has. The request outlives this poll, so that its connection can be used again.
    fn watch(&self, room: &Arc<Room>, queue: &Queue, leader: i32, partitions: Vec<i32>) {
        if !room.watched.lock().insert(leader) {
            return;
        }
        let user = User { relay: self.sqs.watch_relay.clone(), ..self.user.clone() };
        let room = room.clone();
        let request = request(WAIT, queue, partitions);
        self.sqs.spawn(async move {
            if ask(&user, leader, &request).await.is_err() {
                sleep(RECHECK_INTERVAL).await;
            }
            room.watched.lock().remove(&leader);
            room.responded.notify_one();
        });
    }
}
