//! Finds the commit that a binary is built from. Internal to goatQ.
//!
//! This is a macro because a build script would recompile its whole package after every commit, library included.

use std::path::{Path, PathBuf};
use std::process::Command;

use proc_macro::TokenStream;

/// Expands to the full commit id as an `Option<&'static str>`. Use it only in a binary: each commit recompiles its user.
///
/// The sources are, in order: the variable `SOURCE_COMMIT`, a packaged crate's `.cargo_vcs_info.json`, and git.
#[proc_macro]
pub fn commit(_: TokenStream) -> TokenStream {
    let found = std::env::var_os("CARGO_MANIFEST_DIR").and_then(|package| find(Path::new(&package)));
    let (id, files) = found.map_or((None, Vec::new()), |found| (Some(found.id), found.files));
    // Cargo recompiles a crate when an included file changes. The unused constants do not reach the binary.
    let includes = files.iter().filter_map(|file| file.to_str());
    let includes: String = includes.map(|file| format!("const _: &[u8] = include_bytes!({file:?});")).collect();
    let code = format!(r#"{{ {includes} option_env!("SOURCE_COMMIT").filter(|id| !id.is_empty()).or({id:?}) }}"#);
    code.parse().expect("the expansion is valid Rust")
}

struct Commit {
    id: String,
    /// At least one of these files changes or disappears when the id changes.
    files: Vec<PathBuf>,
}

fn find(package: &Path) -> Option<Commit> {
    from_package(package).or_else(|| from_git(package))
}

fn from_package(package: &Path) -> Option<Commit> {
    let file = package.join(".cargo_vcs_info.json");
    let id = std::fs::read_to_string(&file).ok()?.split_once(r#""sha1""#)?.1.split('"').nth(1)?.to_owned();
    Some(Commit { id, files: vec![file] })
}

fn from_git(package: &Path) -> Option<Commit> {
    // A repository above the workspace belongs to another project, or to another version of this one.
    let root = package.ancestors().find(|folder| folder.join("Cargo.lock").exists())?;
    let rev_parse = |arguments: &[&str]| {
        let mut git = Command::new("git");
        let output = git.current_dir(root).args(["--git-dir=.git", "rev-parse"]).args(arguments).output().ok()?;
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim_end().to_owned())
    };
    let id = rev_parse(&["--verify", "HEAD"])?;
    let branch = rev_parse(&["--symbolic-full-name", "HEAD"])?;
    // A packed branch has no file until its next commit, which the log of HEAD records.
    let names = ["HEAD", "logs/HEAD", &branch, "reftable/tables.list"];
    let files = names.into_iter().filter_map(|name| rev_parse(&["--git-path", name])).map(|path| root.join(path));
    Some(Commit { id, files: files.filter(|file| file.is_file()).collect() })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::disallowed_methods, reason = "the tests prepare real repositories")]

    use std::fs;

    use super::*;

    /// Replaces `tempfile`, which a macro crate would compile a second time, for the host.
    struct Scratch(PathBuf);

    impl Scratch {
        fn new(name: &str) -> Self {
            let path = std::env::temp_dir().join(format!("goatq-commit-{name}-{}", std::process::id()));
            fs::create_dir(&path).unwrap();
            Self(path)
        }

        fn path(&self) -> &Path {
            &self.0
        }
    }

    impl Drop for Scratch {
        fn drop(&mut self) {
            fs::remove_dir_all(&self.0).ok();
        }
    }

    fn git(root: &Path, arguments: &str) -> String {
        let settings = "-c user.name=test -c user.email=test@example.com -c commit.gpgsign=false";
        let output =
            Command::new("git").current_dir(root).args(settings.split(' ').chain(arguments.split(' '))).output();
        let output = output.expect("git is installed");
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    }

    /// Creates a workspace, and returns the folder of its package.
    fn workspace(root: &Path) -> PathBuf {
        fs::create_dir_all(root.join("broker")).unwrap();
        fs::write(root.join("Cargo.lock"), "").unwrap();
        root.join("broker")
    }

    #[test]
    fn every_move_of_head_changes_a_watched_file() {
        let root = Scratch::new("moves");
        let (root, package) = (root.path(), workspace(root.path()));
        let commit = "commit --allow-empty -m change";
        git(root, "init");
        git(root, commit);
        for (before, change) in
            [("status", commit), ("pack-refs --all", commit), ("status", "checkout HEAD~"), ("status", commit)]
        {
            git(root, before);
            let files = find(&package).unwrap().files;
            let read = || files.iter().map(|file| fs::read(file).ok()).collect::<Vec<_>>();
            let contents = read();
            git(root, change);
            assert_ne!(read(), contents, "{before}; {change}");
            assert_eq!(find(&package).unwrap().id, git(root, "rev-parse HEAD"));
        }
    }

    #[test]
    fn a_copy_inside_another_repository_has_only_its_packaged_commit() {
        let outer = Scratch::new("copy");
        git(outer.path(), "init");
        git(outer.path(), "commit --allow-empty -m outer");
        let package = workspace(&outer.path().join("copy"));
        assert!(find(&package).is_none());
        let info = "{\n  \"git\": {\n    \"sha1\": \"0123abcd\"\n  },\n  \"path_in_vcs\": \"broker\"\n}";
        fs::write(package.join(".cargo_vcs_info.json"), info).unwrap();
        assert_eq!(find(&package).unwrap().id, "0123abcd");
    }
}
