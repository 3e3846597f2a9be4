//! Other stores, and copies of the cluster.

use super::*;

const OTHER_STORE: &str = "object store is not known to be the cluster's";
const DISPLACED: &str = "object store was last written from other disks";
const DISPUTED: &str = "may need the objects of tiered storage";

fn launch(store: &Path) -> (Node, Cli) {
    let url = format!("remote.log.storage.url={}", store.display());
    let node = Node::start(&[&QUICK[1..], &SMALL, &[url.as_str()]].concat()).unwrap();
    let cli = Cli::of(&node);
    cli.ok("cluster wait");
    (node, cli)
}

/// Starts a node with four records that are only in the store.
fn offloaded(store: &Path) -> (Node, Cli) {
    let (node, cli) = launch(store);
    cli.ok(CREATE);
    write(&node, 0..4);
    wait_for_local_start(&node, 4);
    (node, cli)
}

fn copy_folder(from: &Path, to: &Path) {
    std::fs::remove_dir_all(to).ok();
    assert!(std::process::Command::new("cp").arg("-r").args([from, to]).status().unwrap().success());
}

/// Replaces a symbolic link in one step.
fn point(link: &Path, target: &Path) {
    let next = link.with_extension("next");
    std::os::unix::fs::symlink(target, &next).and_then(|()| std::fs::rename(next, link)).unwrap();
}

fn wait_until_settled(node: &Node) {
    wait_for(0, || metric(node, "goatq_remote_store_in_doubt"));
}

#[test]
fn another_store_gets_nothing_until_the_operator_claims_it() {
    let folder = tempfile::tempdir().unwrap();
    let [store, real, empty, moved] = ["store", "real", "empty", "moved"].map(|name| folder.path().join(name));
    let (mut node, cli) = offloaded(&store);
    // The node resolves links in its own path only once, so the cluster's folder is the link.
    let mount = std::fs::read_dir(&store).unwrap().next().unwrap().unwrap().path();
    while_stopped(&mut node, || {
        std::fs::rename(&mount, &real).and_then(|()| std::fs::create_dir(&empty)).unwrap();
        point(&mount, &real);
        copy_folder(&real, &moved);
    });
    point(&mount, &empty);
    write(&node, 4..8);
    cli.shows("cluster doctor", OTHER_STORE);
    cli.fails("cluster claim-store -y", 1, "lacks at least 2 objects");
    assert_eq!((files(&empty, "segment").len(), list_offset(&node, EARLIEST_LOCAL_TIMESTAMP).0), (0, 4));
    point(&mount, &real);
    wait_for_local_start(&node, 8);
    wait_until_settled(&node);

    point(&mount, &moved);
    cli.shows("cluster doctor", OTHER_STORE);
    cli.fails("cluster claim-store -y", 1, "lacks at least 1 objects");
    copy_folder(&real.join("tiered/segments"), &moved.join("tiered/segments"));
    cli.ok("cluster claim-store -y");
    write(&node, 8..10);
    wait_for_local_start(&node, 10);
    assert_eq!((cli.ok(CONSUME), files(&real, "segment").len()), (numbers(0..10), 4));
}

#[test]
fn a_copy_and_its_original_delete_nothing_until_one_claims_the_store() {
    let store = tempfile::tempdir().unwrap();
    let ((mut original, cli), (mut copy, copy_cli)) = (offloaded(store.path()), launch(store.path()));
    original.terminate().unwrap();
    // The original is stopped, so only the files show the copy.
    let disk = copy.data();
    while_stopped(&mut copy, || copy_folder(&original.data(), &disk));
    let objects = files(store.path(), "segment");
    copy_cli.shows("cluster doctor", DISPLACED);
    write(&copy, 4..8);
    copy_cli.ok("topic trim t --before 2 -y");

    original.restart().unwrap();
    wait_ready(&original);
    cli.shows("cluster doctor", DISPUTED);
    write(&original, 4..6);
    wait_for_local_start(&original, 6);
    assert_eq!(cli.ok(CONSUME), numbers(0..6));
    cli.ok("topic trim t --before 4 -y");
    write(&original, 6..8);
    wait_for_local_start(&original, 8);
    assert_eq!(copy_cli.ok(CONSUME), numbers(2..8));
    copy_cli.ok("topic delete t -y");
    copy.terminate().unwrap();
    assert!(objects.iter().all(|object| object.exists()));
    assert_eq!(files(store.path(), "segment").len(), 4);

    cli.ok("cluster claim-store -y");
    wait_until_settled(&original);
    wait_for(2, || files(store.path(), "segment").len());
    assert_eq!(cli.ok(CONSUME), numbers(4..8));
}

#[test]
fn a_disk_that_is_rolled_back_leaves_later_uploads_until_the_claim() {
    let folder = tempfile::tempdir().unwrap();
    let (store, snapshot) = (folder.path().join("store"), folder.path().join("snapshot"));
    let (mut node, cli) = offloaded(&store);
    let disk = node.data();
    while_stopped(&mut node, || copy_folder(&disk, &snapshot));
    write(&node, 4..8);
    wait_for_local_start(&node, 8);
    while_stopped(&mut node, || {
        // As with a snapshot of the volume, the node's identity stays the same file.
        std::fs::rename(disk.join("meta.properties"), snapshot.join("meta.properties")).unwrap();
        std::fs::remove_dir_all(&disk).and_then(|()| std::fs::rename(&snapshot, &disk)).unwrap();
    });
    let objects = files(&store, "segment");
    write(&node, 4..10);
    cli.shows("cluster doctor", DISPLACED);
    assert_eq!(files(&store, "segment"), objects);

    cli.ok("cluster claim-store -y");
    wait_for_local_start(&node, 10);
    wait_until_settled(&node);
    assert_eq!(cli.ok(CONSUME), numbers(0..10));
}

#[test]
fn a_node_that_has_lost_its_store_setting_says_so() {
    let (mut node, _, _) = start();
    node.terminate().unwrap();
    let bare = Node::start_on(&node.data(), &SMALL).unwrap();
    Cli::of(&bare).shows("cluster doctor", "has tiered partitions but no object store");
    assert_eq!(metric(&bare, "goatq_remote_store_in_doubt"), 1);
}
