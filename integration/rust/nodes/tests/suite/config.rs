//! Configurations as people have them for Kafka: files, container variables and changes at run time.

mod dynamic;
mod files;
mod images;
mod in_effect;
mod parsers;

use std::process::Command;

use goatq_integration::node::binary;

/// A directory that stands for a host or a container, with the variables of its environment.
struct Host {
    root: tempfile::TempDir,
    variables: Vec<(String, String)>,
}

impl Host {
    /// Takes `NAME=value` pairs, separated by whitespace.
    fn new(variables: &str) -> Self {
        let pairs = variables.split_whitespace().map(|pair| pair.split_once('=').unwrap());
        let variables = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        Self { root: tempfile::tempdir().unwrap(), variables }
    }

    fn file(self, path: &str, content: impl AsRef<[u8]>) -> Self {
        let path = self.root.path().join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, content).unwrap();
        self
    }

    fn goatq(&self, args: &str) -> Command {
        let mut command = Command::new(binary().unwrap());
        command.args(args.split_whitespace()).current_dir(&self.root).env_clear().envs(self.variables.clone());
        command
    }

    /// Runs a command, checks its status and that it prints all of `expected`, and returns its output.
    #[track_caller]
    fn run(&self, args: &str, succeeds: bool, expected: &[&str]) -> String {
        let output = self.goatq(args).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert_eq!(output.status.success(), succeeds, "{text}");
        for part in expected {
            assert!(text.contains(part), "{part:?} is missing from:\n{text}");
        }
        text
    }

    #[track_caller]
    fn accepts(&self, args: &str, expected: &[&str]) -> String {
        self.run(&format!("config check {args}"), true, expected)
    }

    /// Checks that `config check` and `serve` both fail for these causes.
    #[track_caller]
    fn rejects(&self, args: &str, causes: &[&str]) -> String {
        let text = self.run(&format!("config check {args}"), false, causes);
        self.run(&format!("serve --set http.listener= {args}"), false, causes);
        text
    }
}
