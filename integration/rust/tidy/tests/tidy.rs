//! Checks the structure of the repository: file sizes, dependency order, purity, naming and unused files.
//!
//! Each test is named after the rule it enforces. CONTRIBUTING.md explains the rules.

#![allow(clippy::disallowed_methods, clippy::unwrap_used, reason = "tests read files, and may panic")]

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The top-level entries of the repository, except dotfiles.
const TOP_LEVEL: &[&str] = &[
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "Cargo.lock",
    "Cargo.toml",
    "LICENSE",
    "README.md",
    "SECURITY.md",
    "broker",
    "controller",
    "docs",
    "helm",
    "integration",
    "packaging",
    "perf",
    "protocol",
    "scripts",
    "storage",
];

/// Generated directories that git ignores.
const GENERATED: &[&str] = &["target", "goatq-data", "node_modules", "corpus", "artifacts", "__pycache__"];

/// The workspace crates that each crate may depend on: protocol <- storage <- controller <- broker. The
/// simulator may use all.
const ALLOWED_DEPENDENCIES: &[(&str, &[&str])] = &[
    ("protocol", &["goatq-protocol-derive"]),
    ("protocol/derive", &[]),
    ("protocol/text", &[]),
    ("protocol/security", &["goatq-protocol", "goatq-text"]),
    ("storage", &["goatq-protocol", "goatq-text", "goatq-storage"]),
    ("controller/metadata", &["goatq-protocol"]),
    ("controller", &["goatq-protocol", "goatq-storage", "goatq-metadata"]),
    (
        "integration/rust/nodes",
        &["goatq-protocol", "goatq-security", "goatq-metadata", "goatq-controller", "goatq-launcher", "goatq-traffic"],
    ),
    ("integration/rust/differential", &["goatq-protocol", "goatq-launcher"]),
    ("integration/support/rust-launcher", &["goatq-protocol"]),
    ("integration/rust/tidy", &[]),
    ("integration/support/traffic", &["goatq-protocol"]),
    ("perf", &["goatq-protocol", "goatq-text", "goatq-security"]),
];

/// The broker's crates, each with the others that it may use (broker/README.md). It may also use what those use.
const BROKER_CRATES: &[(&str, &[&str])] = &[
    ("commit", &[]),
    ("runtime", &[]),
    ("objects", &[]),
    ("schema", &[]),
    ("registry", &["schema"]),
    ("rpc", &["runtime"]),
    ("auth", &["runtime"]),
    ("config", &["auth", "objects"]),
    ("net", &["config"]),
    ("partition", &["config"]),
    ("cluster", &["partition", "net", "rpc"]),
    ("coordinator", &["config", "rpc"]),
    ("coordinator-host", &["cluster", "coordinator"]),
    ("queues", &["coordinator-host"]),
    ("mirror", &["queues", "registry"]),
    ("node", &["mirror"]),
    ("api", &["node"]),
    ("admin", &["net", "rpc", "schema"]),
    ("backup", &["admin", "registry"]),
    ("sqs", &["api"]),
    ("filter", &["admin"]),
    ("cli", &["filter", "backup"]),
    ("broker", &["sqs", "cli", "commit"]),
];
/// The folders of `broker/` that hold those crates.
const BROKER_GROUPS: [&str; 4] = ["foundation", "core", "features", "tools"];
/// The lowest crate that may wait for Raft to compile. Those below it need only the metadata.
const FIRST_WITH_QUORUM: &str = "cluster";
const MAX_BROKER_CRATE_LINES: usize = 20_000;

/// Modules of pure logic: synchronous, with no clock, randomness, files, sockets or tasks.
const PURE: &[&str] = &[
    "protocol/src",
    "protocol/text/src",
    "storage/src/segment/index",
    "storage/src/producer",
    "controller/metadata/src/image",
    "controller/metadata/src/decide",
    "controller/metadata/src/placement.rs",
    "controller/metadata/src/durability.rs",
    "controller/metadata/src/election",
    "controller/metadata/src/election.rs",
    "controller/metadata/src/record.rs",
    "controller/metadata/src/backoff.rs",
    "controller/metadata/src/stall.rs",
    "controller/src/links",
    "controller/src/migration.rs",
    "controller/src/liveness.rs",
    "controller/src/raft/admission.rs",
    "controller/src/raft/history.rs",
    "controller/src/raft/pieces.rs",
    "controller/src/recovery/plan.rs",
    "controller/src/addresses.rs",
    "controller/src/readiness.rs",
    "controller/src/silence.rs",
    "controller/src/stops.rs",
    "broker/features/schema/src",
    "broker/features/registry/src",
    "broker/core/coordinator/src/group",
    "broker/core/partition/src/fetch/session.rs",
    "broker/core/partition/src/fetch/planner.rs",
    "broker/core/cluster/src/replica/fetcher/session.rs",
    "broker/core/cluster/src/tiering/ledger.rs",
    "broker/core/partition/src/replication",
    "broker/features/queues/src/scheduler",
    "broker/features/mirror/src/boundary.rs",
    "broker/features/mirror/src/cursor.rs",
    "broker/tools/backup/src/cut.rs",
    "broker/core/partition/src/validate.rs",
    "broker/core/partition/src/queue/message_ids.rs",
    "broker/core/cluster/src/probes/targets.rs",
    "broker/core/cluster/src/quorum/identity.rs",
    "broker/core/cluster/src/restarts/returns.rs",
];
const IMPURE: &[&str] =
    &["tokio::", "std::fs::", "std::net::", "Instant::now", "SystemTime", "rand::", "std::thread", "std::env"];

/// Vague words that type names must not contain.
const VAGUE_NAMES: &[&str] = &["Manager", "Helper", "Util"];
const UNFINISHED: &[&str] = &["TODO", "FIXME", "XXX", "todo!(", "unimplemented!(", "#[ignore"];

/// The top-level modules of a crate, highest first. A module may import only those that follow it. `*` stands
/// for all that are not named.
const LAYERS: &[(&str, &str)] = &[
    ("broker/src/", "main lib cli server"),
    ("broker/core/node/src/", "lib profile node audit_trail schemas working_memory"),
    ("broker/core/cluster/src/", "lib tiering replica *"),
    ("broker/core/partition/src/", "lib * producer_memory remote fetch replication"),
    ("broker/foundation/runtime/src/", "lib telemetry *"),
    (
        "storage/src/",
        "lib log_dir log commit producer segment cache transaction layout health io timed_mutex types config error",
    ),
];

/// How many lines may have each discouraged form. Lower a limit after rewriting some, and never raise it.
const MAX_TUPLE_LETS: usize = 592;
const MAX_CONDITION_FILTERS: usize = 284;

const THIS_FILE: &str = "integration/rust/tidy/tests/tidy.rs";

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(3).expect("the crate is three folders deep").to_owned()
}

fn walk(folder: &Path, found: &mut Vec<PathBuf>) {
    let mut entries: Vec<_> = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    entries.sort();
    for path in entries {
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        if name.starts_with('.') || GENERATED.contains(&name.as_str()) {
            continue;
        }
        if path.is_dir() { walk(&path, found) } else { found.push(path) }
    }
}

/// Returns the text of every Rust file except this one, keyed by its path from the repository root.
fn sources() -> BTreeMap<String, String> {
    let (root, mut files) = (root(), Vec::new());
    walk(&root, &mut files);
    let rust = files.into_iter().filter(|path| path.extension().is_some_and(|e| e == "rs"));
    let named = rust.map(|path| (path.strip_prefix(&root).unwrap().to_string_lossy().into_owned(), path));
    named
        .filter(|(name, _)| name != THIS_FILE)
        .map(|(name, path)| (name, std::fs::read_to_string(path).unwrap()))
        .collect()
}

fn assert_no_problems(problems: Vec<String>, rule: &str) {
    assert!(problems.is_empty(), "{rule}\n{}", problems.join("\n"));
}

/// Returns every source line that matches the predicate, as `file:line: text`.
fn matching_lines(predicate: impl Fn(&str, &str) -> bool) -> Vec<String> {
    let mut problems = Vec::new();
    for (name, text) in sources() {
        let found = text.lines().enumerate().filter(|(_, line)| predicate(&name, line));
        problems.extend(found.map(|(number, line)| format!("{name}:{}: {}", number + 1, line.trim())));
    }
    problems
}

fn is_test(name: &str) -> bool {
    ["/tests/", "/tests.rs", "/benches/", "/fuzz/", "_tests.rs"].iter().any(|part| name.contains(part))
}

#[test]
fn top_level_matches_the_readme() {
    let found =
        std::fs::read_dir(root()).unwrap().map(|entry| entry.unwrap().file_name().to_string_lossy().into_owned());
    let found: Vec<_> = found.filter(|name| !name.starts_with('.') && !GENERATED.contains(&name.as_str())).collect();
    assert_no_problems(
        found.into_iter().filter(|name| !TOP_LEVEL.contains(&name.as_str())).collect(),
        "unexpected top-level entries:",
    );
    let missing = TOP_LEVEL.iter().filter(|name| !root().join(name).exists());
    assert_no_problems(missing.map(|name| name.to_string()).collect(), "missing at the top level:");
}

#[test]
fn files_stay_small() {
    let sources = sources();
    let over = |limit: usize| -> Vec<String> {
        let long = sources.iter().map(|(name, text)| (name, text.lines().count())).filter(|(_, lines)| *lines > limit);
        long.map(|(name, lines)| format!("{name}: {lines}")).collect()
    };
    assert_no_problems(over(1000), "files over 1,000 lines:");
    assert!(over(500).len() * 10 <= sources.len(), "more than one file in ten is over 500 lines: {:#?}", over(500));
}

#[test]
fn crate_dependencies_point_one_way() {
    let mut problems = Vec::new();
    for (folder, allowed) in ALLOWED_DEPENDENCIES {
        let manifest = std::fs::read_to_string(root().join(folder).join("Cargo.toml")).unwrap();
        let used = manifest.lines().filter(|line| line.starts_with("goatq-"));
        let used = used.map(|line| line.split(['.', ' ', '=']).next().unwrap_or_default());
        problems.extend(used.filter(|name| !allowed.contains(name)).map(|name| format!("{folder} uses {name}")));
    }
    assert_no_problems(problems, "dependencies that violate the crate order:");
}

fn may_use(user: &str, used: &str) -> bool {
    let (_, direct) = BROKER_CRATES.iter().find(|(name, _)| *name == user).expect("a listed crate");
    direct.iter().any(|name| *name == used || may_use(name, used))
}

/// The compiler checks imports against the manifests, and this test checks the manifests.
#[test]
fn broker_crates_are_layered_and_small() {
    let mut folders = BTreeMap::from([("broker".to_owned(), "broker".to_owned())]);
    for group in BROKER_GROUPS {
        for entry in std::fs::read_dir(root().join("broker").join(group)).unwrap() {
            let name = entry.unwrap().file_name().into_string().unwrap();
            folders.insert(name.clone(), format!("broker/{group}/{name}"));
        }
    }
    assert_eq!(folders.len(), BROKER_CRATES.len(), "list each crate in BROKER_CRATES");
    let (sources, mut problems) = (sources(), Vec::new());
    for (name, _) in BROKER_CRATES {
        let folder = &folders[*name];
        let manifest = std::fs::read_to_string(root().join(folder).join("Cargo.toml")).unwrap();
        let used = manifest.lines().filter_map(|line| line.strip_prefix("goatq-")?.split(['.', ' ', '=']).next());
        let is_allowed = |used: &str| match used {
            "protocol" | "text" | "security" | "storage" | "metadata" => true,
            "controller" => *name == FIRST_WITH_QUORUM || may_use(name, FIRST_WITH_QUORUM),
            _ => may_use(name, used),
        };
        problems.extend(used.filter(|used| !is_allowed(used)).map(|used| format!("{name} uses {used}")));
        let own = sources.iter().filter(|(file, _)| file.starts_with(&format!("{folder}/src/")));
        let lines: usize = own.map(|(_, text)| text.lines().count()).sum();
        problems.extend((lines > MAX_BROKER_CRATE_LINES).then(|| format!("{name} has {lines} lines")));
    }
    assert_no_problems(problems, "crates that are too large or violate the order in broker/README.md:");
}

/// Returns the top-level modules that `code` names, in a file `depth` modules below the crate root.
fn imported_modules(code: &str, depth: usize) -> Vec<&str> {
    let mut starts = Vec::new();
    for root in ["crate::".to_owned(), "super::".repeat(depth)] {
        for (at, _) in code.match_indices(&root) {
            let path = &code[at + root.len()..];
            starts.push(path);
            let mut nesting = 0;
            for (at, character) in path.char_indices() {
                nesting += i32::from(character == '{') - i32::from(character == '}');
                match (nesting, character) {
                    (..=0, _) => break,
                    (1, '{' | ',') => starts.push(path[at + 1..].trim_start()),
                    _ => {}
                }
            }
        }
    }
    let names = starts.into_iter().filter_map(|path| path.split(|c: char| !c.is_alphanumeric() && c != '_').next());
    names.filter(|name| !name.is_empty()).collect()
}

#[test]
fn modules_import_only_lower_layers() {
    assert_eq!(
        imported_modules("use crate::{a::{x, y}, b}; crate::c::f(super::super::d, super::e)", 2),
        ["a", "b", "c", "d"]
    );
    let mut problems = Vec::new();
    for (name, text) in sources().iter().filter(|(name, _)| !is_test(name)) {
        let layered = LAYERS.iter().find_map(|(folder, order)| Some((name.strip_prefix(folder)?, order)));
        let Some((path, order)) = layered else { continue };
        let position = |module: &str| order.split(' ').position(|listed| listed == module);
        let layer = |module: &str| position(module).or_else(|| position("*"));
        let own = path.split(['/', '.']).next().and_then(layer).unwrap_or_else(|| panic!("{name} is not in LAYERS"));
        let lines = text.lines().take_while(|line| *line != "mod tests {");
        let code: Vec<_> = lines.filter_map(|line| line.split("//").next()).collect();
        for module in imported_modules(&code.join(" "), path.split('/').count()) {
            if layer(module).is_none_or(|imported| imported < own) {
                problems.push(format!("{name} imports {module}"));
            }
        }
    }
    assert_no_problems(problems, "imports of a higher layer:");
}

#[test]
fn pure_modules_do_no_io() {
    let missing = PURE.iter().filter(|module| !root().join(module).exists());
    assert_no_problems(
        missing.map(|module| module.to_string()).collect(),
        "pure modules that no longer exist (update the list in tidy.rs):",
    );
    let mut problems = Vec::new();
    for (name, text) in sources() {
        let is_pure = PURE.iter().any(|module| name == *module || name.starts_with(&format!("{module}/")));
        if !is_pure || is_test(&name) {
            continue;
        }
        let non_test_code = text.split("#[cfg(test)]").next().unwrap_or_default();
        for (number, line) in non_test_code.lines().enumerate() {
            let code = line.split("//").next().unwrap_or_default();
            let found = IMPURE.iter().filter(|word| code.contains(**word));
            problems.extend(found.map(|word| format!("{name}:{}: {word}", number + 1)));
        }
    }
    assert_no_problems(problems, "pure modules that use I/O, time or randomness:");
}

#[test]
fn names_are_not_vague() {
    let vague = |part: &str| matches!(part, "manager" | "helper" | "helpers" | "util" | "utils");
    let files = sources().into_keys().filter(|name| {
        let stem = Path::new(name).file_stem().unwrap().to_string_lossy().to_lowercase();
        stem.split('_').any(vague)
    });
    assert_no_problems(files.collect(), "vague file names:");
    let types = matching_lines(|_, line| {
        let mut words = line.split_whitespace().skip_while(|word| word.starts_with("pub"));
        matches!(words.next(), Some("struct" | "enum" | "trait" | "type"))
            && words.next().is_some_and(|defined| VAGUE_NAMES.iter().any(|word| defined.contains(word)))
    });
    assert_no_problems(types, "vague type names:");
}

#[test]
fn no_unfinished_work_markers() {
    assert_no_problems(matching_lines(|_, line| UNFINISHED.iter().any(|word| line.contains(word))), "unfinished work:");
}

fn assert_no_rise(limit: usize, is_discouraged: fn(&str) -> bool, remedy: &str) {
    let count = matching_lines(|_, line| is_discouraged(line)).len();
    assert!(count <= limit, "{count} lines have this form, and the limit is {limit}. In the lines you added, {remedy}");
}

/// Returns whether the line is a whole `let (a, b) = (x, y);`.
fn binds_a_tuple_of_values(line: &str) -> bool {
    let Some((pattern, values)) = line.trim().split_once(" = (") else { return false };
    let mut nesting = 1;
    let end = values.find(|character: char| {
        nesting += i32::from(character == '(') - i32::from(character == ')');
        nesting == 0
    });
    pattern.starts_with("let (") && end.is_some_and(|end| &values[end..] == ");")
}

#[test]
fn lets_that_bind_a_tuple_of_values_do_not_increase() {
    assert!(binds_a_tuple_of_values("    let (a, mut b) = (0, Vec::new());"));
    for line in ["let (a, b) = f();", "let (a, b) = (0..2).map(f).unzip();", "let (Ok(a), 0) = (x, y) else {"] {
        assert!(!binds_a_tuple_of_values(line), "{line}");
    }
    assert_no_rise(MAX_TUPLE_LETS, binds_a_tuple_of_values, "replace `let (a, b) = (x, y)` with one `let` per value");
}

#[test]
fn filters_that_ignore_their_value_do_not_increase() {
    let remedy = "replace `.filter(|_| condition)` with an `if` or an early return";
    assert_no_rise(MAX_CONDITION_FILTERS, |line| line.contains(".filter(|_|"), remedy);
}

/// Borrowing a watch channel blocks its writer, and borrowing again while a writer waits deadlocks.
#[test]
fn watch_borrows_are_not_held() {
    const BORROWS: [&str; 3] = [".borrow()", ".borrow_watched()", ".borrow_and_update()"];
    let holds_borrow = |line: &str| {
        let line = line.trim();
        BORROWS.iter().any(|borrow| line.starts_with("let ") && line.ends_with(&format!("{borrow};")))
            || BORROWS.iter().any(|borrow| line.contains("= &*") && line.ends_with(&format!("{borrow} {{")))
    };
    let is_server_code = |name: &str| ["storage/", "controller/", "broker/"].iter().any(|part| name.starts_with(part));
    let held = matching_lines(|name, line| is_server_code(name) && !is_test(name) && holds_borrow(line));
    assert_no_problems(held, "watch borrows held beyond one expression (copy the value instead):");
}

/// A file without a `mod` declaration is silently left out of the build.
#[test]
fn every_file_is_part_of_its_crate() {
    let sources = sources();
    let mut problems = Vec::new();
    for name in sources.keys().filter(|name| name.contains("/src/") && !name.contains("/fuzz/")) {
        let path = Path::new(name);
        let stem = path.file_stem().unwrap().to_string_lossy();
        let folder = path.parent().unwrap().to_string_lossy().into_owned();
        if matches!(stem.as_ref(), "lib" | "main") || folder.ends_with("/bin") {
            continue;
        }
        let parents = [format!("{folder}.rs"), format!("{folder}/lib.rs"), format!("{folder}/main.rs")];
        let declared = parents.iter().filter_map(|parent| sources.get(parent)).any(|text| {
            // A module may also declare its submodules through a macro.
            let words = text.split(|c: char| !c.is_alphanumeric() && c != '_').collect::<Vec<_>>();
            text.contains(&format!("mod {stem};")) || (text.contains('!') && words.contains(&stem.as_ref()))
        });
        if !declared {
            problems.push(name.clone());
        }
    }
    assert_no_problems(problems, "files that no module declares:");
}

/// Cargo would silently leave such a test out.
#[test]
fn targets_without_a_test_binary_have_no_tests() {
    const UNTESTED: [&str; 4] = [
        "broker/src/main.rs",
        "integration/sim/src/",
        "integration/rust/nodes/src/bin/",
        "integration/support/traffic/src/",
    ];
    let tests =
        matching_lines(|name, line| UNTESTED.iter().any(|path| name.starts_with(path)) && line.contains("test]"));
    assert_no_problems(tests, "tests in a target with `test = false`:");
}

/// These crates have several loggers, so each of their modules that logs needs a row of its own.
#[test]
fn modules_that_log_have_a_logger_name() {
    let table = &sources()["broker/foundation/runtime/src/telemetry/loggers/targets.rs"];
    let unnamed = matching_lines(|name, line| {
        let ["broker", _, krate @ ("cluster" | "partition" | "runtime"), "src", module, ..] =
            name.split(['/', '.']).collect::<Vec<_>>()[..]
        else {
            return false;
        };
        ["trace!(", "debug!(", "info!(", "warn!(", "error!(", "log_limited!("].iter().any(|call| line.contains(call))
            && !table.contains(&format!("\"goatq_{krate}::{module}\""))
    });
    assert_no_problems(unnamed, "log statements in a module that loggers/targets.rs does not list:");
}

/// Unsafe code is allowed only in the io_uring driver and for C functions without a safe wrapper. Every block must
/// explain why it is sound.
#[test]
fn unsafe_code_is_confined_and_explained() {
    let mut problems = Vec::new();
    for (name, text) in sources() {
        let lines: Vec<&str> = text.lines().collect();
        for (number, line) in lines.iter().enumerate() {
            let code = line.split("//").next().unwrap_or_default();
            if !["unsafe {", "unsafe impl", "unsafe fn"].iter().any(|word| code.contains(word)) {
                continue;
            }
            let before = &lines[number.saturating_sub(6)..number];
            let explained = before.iter().any(|l| l.contains("SAFETY") || l.contains("# Safety"));
            let allowed =
                ["uring", "syscall"].iter().any(|module| name.starts_with(&format!("storage/src/io/{module}")));
            let allowed = allowed || name == "protocol/security/src/sasl/gssapi/credential.rs";
            let allowed = allowed || name == "broker/foundation/runtime/src/threads/sockets.rs";
            if !allowed || !explained {
                problems.push(format!("{name}:{}: {}", number + 1, line.trim()));
            }
        }
    }
    assert_no_problems(problems, "unsafe outside the files that CONTRIBUTING.md lists, or without a SAFETY comment:");
}
