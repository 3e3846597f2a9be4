//! A refused start names its cause and changes no byte.

use std::path::Path;

use goatq_integration::cluster::CLUSTER_ID;
use goatq_integration::node::Node;

use crate::data_safety::support::{copy, count, fill, tree};

/// Starts a node on `root/data` twice.
fn assert_refused(root: &Path, settings: &[&str], cause: &str) {
    let before = tree(root);
    for _ in 0..2 {
        let error = Node::start_on(&root.join("data"), settings).err().expect(cause).to_string();
        assert!(error.contains(cause), "{settings:?}: {error}");
        assert!(tree(root) == before, "{settings:?} changed the directories");
    }
}

#[test]
fn a_directory_of_kafka_is_refused() {
    for folder in ["orders-0", "__cluster_metadata-0"] {
        let root = tempfile::tempdir().unwrap();
        let data = root.path().join("data");
        std::fs::create_dir_all(data.join(folder)).unwrap();
        std::fs::write(data.join(folder).join("00000000000000000000.log"), "records").unwrap();
        std::fs::write(data.join("meta.properties"), format!("version=1\nnode.id=1\ncluster.id={CLUSTER_ID}\n"))
            .unwrap();
        assert_refused(root.path(), &[], "Apache Kafka");
    }
}

#[test]
fn wrong_ids_and_directories_are_refused() {
    let folder = tempfile::tempdir().unwrap();
    let (root, data) = (folder.path(), folder.path().join("data"));
    let mut node = Node::start_on(&data, &[]).unwrap();
    let records = fill(&node, "t", 1);
    node.terminate().unwrap();

    let new_first = format!("log.dirs={0}/new,{0}/data", root.display());
    let new_metadata = format!("metadata.log.dir={}/new", root.display());
    assert_refused(root, &["node.id=2", &new_first], "belongs to node 1");
    assert_refused(root, &[&format!("cluster.id={CLUSTER_ID}"), &new_first], "belongs to cluster");
    assert_refused(root, &[&new_first], "Set metadata.log.dir=");
    assert_refused(root, &[&new_metadata], "Set metadata.log.dir=");
    let backup = root.join("backup");
    copy(&data, &backup);
    assert_refused(root, &[&format!("log.dirs={0}/data,{0}/backup", root.display())], "same directory.id");

    std::fs::remove_dir_all(data.join("__cluster_metadata-0")).unwrap();
    assert_refused(root, &[], "is gone");
    assert_refused(root, &[&new_metadata], "has no metadata log");
    assert_eq!(std::fs::read(data.join(".goatq-format")).unwrap(), b"6\n");
    std::fs::write(data.join(".goatq-format"), "99\n").unwrap();
    assert_refused(root, &[], "a release that supports level 99");

    assert_eq!(count(&Node::start_on(&backup, &[]).unwrap(), "t"), records);
}
