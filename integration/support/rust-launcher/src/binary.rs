//! Finds the `goatq` program, and builds it if it may be out of date.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use anyhow::{Context, ensure};

/// Set by `scripts/test`, which builds the program once for all tests.
const IS_BUILT_VAR: &str = "NODE_IS_BUILT";

/// Returns the program named by `GOATQ`, or else the one in this build's profile.
///
/// # Errors
/// Fails if the program does not compile.
pub fn binary() -> anyhow::Result<&'static Path> {
    static BINARY: OnceLock<Result<PathBuf, String>> = OnceLock::new();
    let found = BINARY.get_or_init(|| find().map_err(|error| format!("{error:#}")));
    found.as_deref().map_err(|error| anyhow::anyhow!("{error}"))
}

fn find() -> anyhow::Result<PathBuf> {
    if let Some(given) = std::env::var_os("GOATQ") {
        return Ok(std::path::absolute(given)?);
    }
    let program = std::env::current_exe()?;
    // A test lies deep in the folder of its profile, which Cargo marks with a lock file.
    let folder = program.ancestors().find(|folder| folder.join(".cargo-lock").exists()).or(program.parent());
    let folder = folder.context("the executable has no parent directory")?;
    if std::env::var_os(IS_BUILT_VAR).is_none() {
        build(folder)?;
    }
    Ok(folder.join("goatq"))
}

/// Builds the program in `folder`, such as `target/debug`. Cargo does not, because no test depends on the broker.
fn build(folder: &Path) -> anyhow::Result<()> {
    let (target, profile) = folder.parent().zip(folder.file_name()).context("the executable is not in a profile")?;
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.args(["build", "--quiet", "--workspace", "--bin", "goatq", "--target-dir"]).arg(target);
    if profile != "debug" {
        cargo.arg("--profile").arg(profile);
    }
    // Cargo sets these variables for the test. Build scripts that watch them would run again.
    for (name, _) in std::env::vars_os() {
        if ["CARGO_PKG_", "CARGO_MANIFEST_"].iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
            cargo.env_remove(name);
        }
    }
    let status = cargo.current_dir(env!("CARGO_MANIFEST_DIR")).status().context("failed to run cargo")?;
    ensure!(status.success(), "failed to build goatq; set GOATQ to test another binary");
    Ok(())
}
