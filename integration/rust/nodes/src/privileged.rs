//! The `main` of a test that needs root. Unlike the standard harness, it can report that it skipped the test.

use std::process::ExitCode;

/// Flags of the standard harness that take a value as the next argument.
const FLAGS_WITH_VALUE: [&str; 4] = ["--color", "--format", "--skip", "--test-threads"];

/// A test that is alone in its binary.
pub struct PrivilegedTest {
    /// The name that test runners list and filter.
    pub name: &'static str,
    /// What the test needs, for its messages.
    pub needs: &'static str,
    /// The variable that sets the test's length. If it or `CI=true` is set, a test that cannot run fails.
    pub length_var: &'static str,
    /// Checks that this machine can run the test.
    pub check_prerequisites: fn() -> anyhow::Result<()>,
    /// The test.
    pub run: fn() -> anyhow::Result<()>,
}

impl PrivilegedTest {
    /// Lists or runs the test, as the command line of `cargo test` or nextest asks.
    pub fn main(&self) -> ExitCode {
        let arguments: Vec<_> = std::env::args().skip(1).collect();
        if !is_selected(self.name, &arguments) {
            return ExitCode::SUCCESS;
        }
        if arguments.iter().any(|argument| argument == "--list") {
            println!("{}: test", self.name);
            return ExitCode::SUCCESS;
        }
        let is_required =
            std::env::var_os(self.length_var).is_some() || std::env::var("CI").is_ok_and(|ci| ci == "true");
        match (self.check_prerequisites)().map_err(|error| error.context(format!("needs {}", self.needs))) {
            Err(error) if !is_required => {
                println!("test {} ... skipped: {error:#}", self.name);
                ExitCode::SUCCESS
            }
            checked => self.report(checked.and_then(|()| (self.run)())),
        }
    }

    /// Prints a failure, and returns the exit code.
    pub fn report(&self, result: anyhow::Result<()>) -> ExitCode {
        let Err(error) = result else { return ExitCode::SUCCESS };
        eprintln!("test {} ... FAILED: {error:#}", self.name);
        ExitCode::FAILURE
    }
}

/// Applies the standard harness's filters to a test that is not ignored.
fn is_selected(name: &str, arguments: &[String]) -> bool {
    let has = |flag: &str| arguments.iter().any(|argument| argument == flag);
    let matches = |filter: &str| if has("--exact") { name == filter } else { name.contains(filter) };
    let (mut filters, mut previous) = (Vec::new(), "");
    for argument in arguments {
        let skipped = if previous == "--skip" { Some(argument.as_str()) } else { argument.strip_prefix("--skip=") };
        if skipped.is_some_and(matches) {
            return false;
        }
        if !argument.starts_with('-') && !FLAGS_WITH_VALUE.contains(&previous) {
            filters.push(argument.as_str());
        }
        previous = argument;
    }
    !has("--ignored") && (filters.is_empty() || filters.into_iter().any(matches))
}

#[cfg(test)]
mod tests {
    #[test]
    fn filters_work_as_in_the_standard_harness() {
        let selects =
            |line: &str| super::is_selected("faults", &line.split_whitespace().map(str::to_owned).collect::<Vec<_>>());
        for line in ["", "--list --format terse", "--exact faults --nocapture", "cli fault", "--skip uring_disk"] {
            assert!(selects(line), "{line}");
        }
        for line in ["--list --format terse --ignored", "reference::", "--exact fault", "--skip fault", "--skip=fault"]
        {
            assert!(!selects(line), "{line}");
        }
    }
}
