//! Thaws the volumes of a run that was killed while one was frozen.
//!
//! A frozen file system outlives its mount namespace, and no signal ends a process that waits for it. Killing a run
//! ends every process in its PID namespace, so the guard is a process outside it, in a process group of its own.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// Waits for the end of its input or for `$2` seconds. Then mounts and thaws each image in `$1` that is still attached.
const SCRIPT: &str = r#"
timeout "$2" cat
for image in "$1"/volume-*; do
  for device in $(losetup --noheadings --output NAME --associated "$image"); do
    mount "$device" /mnt && { fsfreeze --unfreeze /mnt; umount /mnt; }
  done
done 2>/dev/null
"#;

/// Thaws the volumes when it is dropped, when this process dies, or after a deadline.
#[derive(Debug)]
pub struct ThawGuard(Child);

impl ThawGuard {
    /// Guards the images in `folder`. The caller must be outside the run's namespaces.
    ///
    /// # Errors
    /// Fails if the guard's process cannot be started.
    pub fn start(folder: &Path, deadline: Duration) -> anyhow::Result<Self> {
        let mut command = Command::new("unshare");
        command.args(["--mount", "--", "sh", "-c", SCRIPT, "thaw"]).arg(folder).arg(deadline.as_secs().to_string());
        Ok(Self(command.stdin(Stdio::piped()).stdout(Stdio::null()).process_group(0).spawn()?))
    }
}

impl Drop for ThawGuard {
    fn drop(&mut self) {
        // Waiting closes the guard's input.
        let _ = self.0.wait();
    }
}
