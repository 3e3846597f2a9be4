//! What goes on and what waits while a moved log replaces its original.

use super::*;
use crate::Writer;

fn copy_of(fixture: &Fixture) -> Arc<Log> {
    fixture_on(fixture.disk.crash_image(), Durability::Fsync, usize::MAX).partition.log()
}

#[test]
fn a_leader_commits_during_a_switch_and_appends_after_it() {
    let fixture = leading(Durability::Fsync);
    let partition = &fixture.partition;
    fixture.produce(batch(&["before"])).unwrap();
    std::thread::scope(|scope| {
        let replace = |_: &Arc<Log>| {
            assert!(partition.leader.try_lock().is_some(), "the commit thread and followers' fetches would block");
            scope.spawn(|| assert_eq!(fixture.produce(batch(&["after"])).unwrap().base_offset, 1));
            fixture.sync();
            assert_eq!(partition.high_watermark(), 1);
            Ok::<_, ()>(copy_of(&fixture))
        };
        let retire = |_: &Log| assert_eq!(partition.log_end_offset(), 1);
        partition.replace_log(replace, retire).unwrap().unwrap();
    });
    assert_eq!(partition.log_end_offset(), 2);
}

#[tokio::test]
async fn network_threads_do_not_block_on_an_announced_switch() {
    let fixture = fixture(Durability::Fsync);
    let partition = &fixture.partition;
    fixture.assign_to(2, 5, &[NODE, 2]);
    let position = partition.next_fetch(Duration::ZERO).unwrap();
    let permit = partition.try_permit(Writer::Internal).unwrap();
    let mut switch = partition.announce_switch().boxed();
    assert!((&mut switch).now_or_never().is_none(), "an append is in progress");
    drop(permit);
    let switch = switch.now_or_never().unwrap();
    let mut held = partition.permit(Writer::Internal).boxed();
    let replace = |_: &Arc<Log>| {
        assert_eq!(partition.next_fetch(Duration::ZERO), None);
        assert!(partition.try_next_fetch(Duration::ZERO).is_err());
        assert_eq!(partition.fetch_paused_until(), None);
        assert!((&mut held).now_or_never().is_none());
        Ok::<_, ()>(copy_of(&fixture))
    };
    partition.replace_log(replace, |_| ()).unwrap().unwrap();
    drop(switch);
    held.now_or_never().expect("woken").unwrap();
    assert_eq!(partition.next_fetch(Duration::ZERO), Some(position));
}
