//! Objects that are lost or damaged in the store.

use super::*;

fn flip_first_batch(path: &Path) {
    let mut bytes = std::fs::read(path).unwrap();
    bytes[7] ^= 1;
    std::fs::write(path, bytes).unwrap();
}

#[test]
fn damage_is_repaired_from_the_local_log_or_else_reported() {
    let (mut node, cli, store) = start();
    cli.ok("cluster config set remote.log.check.bytes.per.second=1000000000");
    cli.ok("topic alter t -c local.retention.bytes=-2");
    write(&node, 0..40);
    wait_for(37, || list_offset(&node, LATEST_TIERED_TIMESTAMP).0);
    let (segments, page) = (files(&store, "segment"), files(&store, "manifest").remove(0));
    let entries = std::fs::read(&page).unwrap();
    std::fs::remove_file(&page).unwrap();
    wait_for(Some(entries), || std::fs::read(&page).ok());

    flip_first_batch(&segments[2]);
    std::fs::File::options().write(true).open(&segments[17]).unwrap().set_len(9).unwrap();
    wait_for(17, || files(&store, "segment").len());
    assert_eq!(metric(&node, "goatq_remote_repaired_objects_total"), 3);
    while_stopped(&mut node, || [&page, &segments[1]].into_iter().try_for_each(std::fs::remove_file).unwrap());
    wait_for(2, || metric(&node, "goatq_remote_repaired_objects_total"));

    // Without the background check, the leader still reads an object before it deletes its copy.
    cli.ok("cluster config set remote.log.check.bytes.per.second=0");
    flip_first_batch(&segments[3]);
    cli.ok("topic alter t -c local.retention.bytes=0");
    wait_for_local_start(&node, 40);
    while_stopped(&mut node, || ());
    assert_eq!(cli.ok(CONSUME), numbers(0..40));

    // No consumer reads this object.
    cli.ok("cluster config set remote.log.check.bytes.per.second=1000000000");
    flip_first_batch(&segments[5]);
    cli.shows("cluster doctor", "found missing or corrupt objects: t-0 at offset 10 to 11");
    assert_eq!(metric(&node, "goatq_remote_damaged_objects"), 1);
    cli.shows("cluster verify t", "Tiered topics, whose objects in the store were not read: 1.");
    flip_first_batch(&segments[5]);
    wait_for(0, || metric(&node, "goatq_remote_damaged_objects"));

    cli.ok("topic trim t --before 40 -y");
    let replacements = |folder: &PathBuf| std::fs::read_dir(folder).map_or(0, Iterator::count);
    wait_for(0, || files(&store, "replacements").iter().map(replacements).sum());
}
