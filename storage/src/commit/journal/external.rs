//! A journal on another disk, and the *link* by which its log directory finds it after a crash.
//!
//! ```text
//! goatq-journal-link 1
//! incarnation 7                              0 while the folder holds no records
//! folder /fast/journal.<directory id>.<id>   new for each process
//! crc 1a2b3c4d
//! ```
//!
//! The head stays in the log directory, so a full journal disk blocks no change to it. If the link is lost, the next
//! start finds a head without slots, and reports a possible loss. The folder has a fixed copy of the first head as its
//! identity.

use std::{
    io,
    path::{Path, PathBuf},
};

use super::head::{self, Head};
use super::replay::remove_files;
use crate::io::{Disk, FileLock, is_resource_exhausted, read_small_file, replace_file};

const FILE_NAME: &str = ".goatq-external-journal";
const FIRST_LINE: &str = "goatq-journal-link 1";
const MAX_LEN: usize = 16 << 10;
const LOCK_FILE: &str = ".lock";

/// The folder and identity of a journal outside its log directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Link {
    pub(crate) folder: PathBuf,
    /// The journal's first incarnation. It is random, so the files of another journal do not match it.
    pub(crate) incarnation: u64,
}

/// The journal that an earlier process left on another disk.
pub(super) struct Predecessor {
    pub(super) link: Link,
    _lock: Box<dyn FileLock>,
}

fn refusal(dir: &Path, problem: &str) -> io::Error {
    io::Error::other(format!(
        "{problem}. The node did not shut down cleanly, so acknowledged records may exist only in that journal. Mount \
         its disk, and set log.journal.dir if its path has changed. If it is lost, remove {} to start without those \
         records and copy them from other replicas",
        dir.join(FILE_NAME).display()
    ))
}

impl Link {
    fn encode(&self) -> String {
        let text = format!("{FIRST_LINE}\nincarnation {}\nfolder {}\n", self.incarnation, self.folder.display());
        format!("{text}crc {:08x}\n", crc32c::crc32c(text.as_bytes()))
    }

    fn parse(content: &[u8]) -> Option<Link> {
        let text = str::from_utf8(content).ok()?;
        let (incarnation, rest) = text.split_once("\nincarnation ")?.1.split_once("\nfolder ")?;
        let link = Link { incarnation: incarnation.parse().ok()?, folder: rest.rsplit_once("\ncrc ")?.0.into() };
        (link.encode() == text).then_some(link)
    }

    fn read(disk: &dyn Disk, dir: &Path) -> io::Result<Link> {
        let content = read_small_file(disk, &dir.join(FILE_NAME), MAX_LEN)?;
        Link::parse(&content).ok_or_else(|| io::Error::other("checksum mismatch"))
    }

    fn write(&self, disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        replace_file(disk, &dir.join(FILE_NAME), self.encode().as_bytes())
    }

    /// Creates and locks the folder. The link comes first, so that a crash leaves no folder behind.
    pub(super) fn create_folder(&self, disk: &dyn Disk, dir: &Path) -> io::Result<Box<dyn FileLock>> {
        Link { incarnation: 0, ..self.clone() }.write(disk, dir)?;
        remove_files(disk, dir)?;
        crate::io::create_dir_durably(disk, &self.folder)?;
        disk.make_private(&self.folder)?;
        disk.lock_file(&self.folder.join(LOCK_FILE))
    }

    /// Makes the log directory depend on the folder. Also restores a lost link or identity.
    pub(super) fn attach(&self, disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        let identity = Head { incarnation: self.incarnation, ..Head::default() };
        if Head::read(disk, &self.folder).ok().flatten().as_ref() != Some(&identity) {
            identity.write(disk, &self.folder)?;
        }
        if Link::read(disk, dir).ok().as_ref() == Some(self) { Ok(()) } else { self.write(disk, dir) }
    }

    /// Names the other journals of this log directory. A copy of the directory may still need them.
    pub(super) fn report_leftovers(&self, disk: &dyn Disk) {
        let Some(root) = self.folder.parent() else { return };
        let folders = disk.list(root).unwrap_or_default().into_iter().map(|entry| root.join(entry.name));
        for folder in folders.filter(|folder| folder.file_stem() == self.folder.file_stem()) {
            tracing::warn!(folder = %folder.display(), "the log directory no longer refers to this journal; delete it unless a copy of the directory does");
        }
    }

    /// Removes the folder and the link, once the segments have all the records.
    pub(super) fn detach(&self, disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        Link { incarnation: 0, ..self.clone() }.write(disk, dir)?;
        if let Err(error) = disk.remove_dir_all(&self.folder) {
            tracing::warn!(folder = %self.folder.display(), %error, "failed to remove a journal that is no longer needed; you can delete it");
        }
        forget(disk, dir)
    }
}

fn forget(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    remove_files(disk, dir)?;
    disk.remove_file(&dir.join(FILE_NAME))?;
    disk.sync_dir(dir)
}

/// Returns the external journal that must be replayed, if any. Looks in `root`, the configured `log.journal.dir`, and
/// then where the link says. Removes a journal that holds no records.
pub(super) fn find(
    disk: &dyn Disk,
    dir: &Path,
    root: Option<&Path>,
    clean_shutdown: bool,
) -> io::Result<Option<Predecessor>> {
    let mut link = match Link::read(disk, dir) {
        Ok(link) => link,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) if is_resource_exhausted(&error) => return Err(error),
        Err(_) if clean_shutdown => return forget(disk, dir).map(|()| None),
        Err(error) => return Err(refusal(dir, &format!("the link to the journal is corrupt ({error})"))),
    };
    let moved = root.zip(link.folder.file_name()).map(|(root, name)| root.join(name));
    let is_present = |folder: &PathBuf| disk.exists(&folder.join(head::FILE_NAME)).unwrap_or(false);
    link.folder = moved.filter(is_present).unwrap_or(link.folder);
    let lock = disk.lock_file(&link.folder.join(LOCK_FILE));
    if clean_shutdown || link.incarnation == 0 {
        return if lock.is_ok() { link.detach(disk, dir) } else { forget(disk, dir) }.map(|()| None);
    }
    let problem = match (lock, Head::read(disk, &link.folder)) {
        (_, Ok(None)) => "is missing".to_owned(),
        (Err(error), _) if error.kind() == io::ErrorKind::WouldBlock => "is in use by another process".to_owned(),
        (_, Err(error)) if error.kind() == io::ErrorKind::InvalidData => "has a corrupt head".to_owned(),
        (Err(error), _) | (_, Err(error)) => format!("cannot be opened ({error})"),
        (Ok(_lock), Ok(Some(head))) if head.incarnation == link.incarnation => {
            return Ok(Some(Predecessor { link, _lock }));
        }
        (Ok(_), Ok(Some(_))) => "belongs to another log directory or process".to_owned(),
    };
    Err(refusal(dir, &format!("the journal in {} {problem}", link.folder.display())))
}

/// Explains how to go on after a replay failed to read the journal.
pub(super) fn explain(disk: &dyn Disk, dir: &Path, link: &Link, error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::InvalidData if Head::read(disk, dir).is_ok() => {
            refusal(dir, &format!("the journal in {} is unreadable", link.folder.display()))
        }
        _ => error,
    }
}
