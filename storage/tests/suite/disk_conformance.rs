//! Runs the conformance suite on all three disks, so that the simulated disk and the real ones behave alike.

use std::path::Path;

use goatq_storage::io::{Disk, blocking::BlockingDisk, conformance, default_disk, sim::SimDisk, uring::UringDisk};

fn run(disk: &dyn Disk, dir: &Path) {
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime without drivers");
    runtime.block_on(conformance::all(disk, dir)).expect("the suite runs without I/O errors");
}

#[test]
fn blocking_disk() {
    for threads in [1, 8] {
        run(&BlockingDisk::new(threads), tempfile::tempdir().unwrap().path());
    }
}

#[test]
fn uring_disk() {
    let disk = UringDisk::open()
        .expect("io_uring is not available; allow it, or leave its tests out with `-- --skip uring_disk`");
    run(&disk, tempfile::tempdir().unwrap().path());
}

#[test]
fn uring_disk_with_a_ring_of_the_thread() {
    let (disk, dir) = (UringDisk::open().expect("io_uring is available"), tempfile::tempdir().unwrap());
    disk.block_on(std::pin::pin!(async { conformance::all(&disk, dir.path()).await.unwrap() }));
}

#[test]
fn default_disk_of_this_machine() {
    run(&*default_disk(), tempfile::tempdir().unwrap().path());
}

#[test]
fn simulated_disk() {
    for seed in 0..50 {
        let disk = SimDisk::new(seed);
        disk.set_slowness((seed % 4) as u32);
        disk.create_dir_all(Path::new("/data")).unwrap();
        run(&disk, Path::new("/data"));
    }
}
