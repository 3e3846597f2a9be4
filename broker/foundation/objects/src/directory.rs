//! A local directory as an object store.

use std::fs::{DirBuilder, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Once};

use futures_util::stream::{BoxStream, iter, try_unfold};
use futures_util::{StreamExt, TryStreamExt};
use object_store::local::LocalFileSystem;
use object_store::path::PathPart;
use object_store::{ObjectMeta, ObjectStore};

use super::{Key, ObjectError, Result};

/// Creates the directory durably. Returns the store and its absolute path.
#[expect(clippy::disallowed_methods, reason = "the simulator passes in its own store")]
pub(super) fn open(path: &str) -> Result<(Arc<dyn ObjectStore>, PathBuf)> {
    let _reading = goatq_security::reads::reading(path);
    let create = || {
        let path = std::path::absolute(path)?;
        let missing = path.ancestors().take_while(|folder| !folder.exists()).count();
        std::fs::create_dir_all(&path)?;
        path.ancestors().skip(1).take(missing).try_for_each(|parent| File::open(parent)?.sync_all())?;
        path.canonicalize()
    };
    let root = create().map_err(|error| ObjectError::settings(format!("cannot create {path}: {error}")))?;
    let store = LocalFileSystem::new_with_prefix(&root).map_err(ObjectError::settings)?;
    Ok((Arc::new(store.with_fsync(true)), root))
}

/// Closes the top folder of `key` to other local users, and creates it if necessary. Blocks.
///
/// The client creates files that everyone can read. The root stays as it is, because other programs may share it.
#[expect(clippy::disallowed_methods, reason = "the simulator passes in its own store")]
pub(super) fn make_private(root: &Path, key: &Key) -> io::Result<()> {
    static WARNING: Once = Once::new();
    let Some((top, _)) = key.as_ref().split_once('/') else { return Ok(()) };
    let folder = root.join(top);
    let Some(found) = if_present(&folder, folder.metadata())? else {
        DirBuilder::new().mode(0o770).recursive(true).create(&folder)?;
        return File::open(root)?.sync_all();
    };
    let mode = found.permissions().mode();
    // Some network and removable file systems have no modes. That must not end backups and tiering.
    if mode & 0o007 != 0
        && let Err(error) = std::fs::set_permissions(&folder, Permissions::from_mode(mode & !0o007))
    {
        WARNING.call_once(|| tracing::warn!(folder = %folder.display(), %error, "other local users can read the records in this folder"));
    }
    Ok(())
}

/// Lists the objects below `prefix`, one folder at a time.
///
/// The client's own listing leaves out a file that it cannot examine, after an I/O error or behind a broken link. A
/// prune that missed a manifest in that way would delete the segments of its backup.
pub(super) fn list(root: Arc<Path>, prefix: Key) -> BoxStream<'static, object_store::Result<ObjectMeta>> {
    let folders = try_unfold((root, vec![prefix]), |(root, mut pending)| async move {
        let Some(folder) = pending.pop() else { return Ok(None) };
        let path = root.join(folder.as_ref());
        let (objects, folders) = tokio::task::spawn_blocking(move || read_folder(&path, &folder)).await??;
        pending.extend(folders);
        io::Result::Ok(Some((iter(objects).map(io::Result::Ok), (root, pending))))
    });
    folders.try_flatten().map_err(store_error).boxed()
}

pub(super) fn store_error(error: io::Error) -> object_store::Error {
    object_store::Error::Generic { store: "directory", source: error.into() }
}

/// Returns the objects and the folders in one folder.
fn read_folder(path: &Path, folder: &Key) -> io::Result<(Vec<ObjectMeta>, Vec<Key>)> {
    let mut objects = Vec::new();
    let mut folders = Vec::new();
    for entry in if_present(path, std::fs::read_dir(path))?.into_iter().flatten() {
        let entry = entry?;
        let name = entry.file_name();
        let path = entry.path();
        // No object has such a name.
        let Some(part) = name.to_str().and_then(|name| PathPart::parse(name).ok()) else { continue };
        // The client writes an upload to NAME#NUMBER first.
        let is_upload = part.as_ref().split_once('#').is_some_and(|(_, number)| number.parse::<u64>().is_ok());
        let location = folder.clone().join(part);
        match if_present(&path, path.metadata())? {
            Some(found) if found.is_dir() => folders.push(location),
            Some(found) if found.is_file() && !is_upload => {
                let last_modified = found.modified()?.into();
                objects.push(ObjectMeta { location, last_modified, size: found.len(), e_tag: None, version: None });
            }
            _ => {}
        }
    }
    Ok((objects, folders))
}

/// Returns `None` if nothing is at `path`. A broken link is an error.
fn if_present<T>(path: &Path, result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if error.kind() == ErrorKind::NotFound && !path.is_symlink() => Ok(None),
        // A file in the place of a folder holds no object.
        Err(error) if error.kind() == ErrorKind::NotADirectory => Ok(None),
        Err(error) => Err(io::Error::new(error.kind(), format!("cannot read {}: {error}", path.display()))),
    }
}
