"""Runs .ci/run on small tables, in a copy of its files."""

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from checks.complete import is_run, problems
from checks.table import ROOT, Table
from launcher import until


@pytest.fixture(autouse=True)
def checkout(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for folder in (".ci", "scripts"):
        shutil.copytree(ROOT / folder, tmp_path / folder)
    for file in ("Cargo.toml", ".gitignore"):
        shutil.copy(ROOT / file, tmp_path)
    for name in ("GOATQ", "CARGO_TARGET_DIR", "FUZZ_SECONDS", "SEEDS"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.chdir(tmp_path)
    subprocess.run(["git", "init", "--quiet"], check=True)
    Path(".ci/checks.toml").write_text("")


def row(name: str, command: str = "true", tier: str = "ci", **fields: object) -> None:
    fields |= {"command": command, "tier": tier, "about": ""}
    with open(".ci/checks.toml", "a") as table:
        print(f"[{name}]", *(f"{key} = {value!r}" for key, value in fields.items()), sep="\n", file=table)


def outcomes(output: str) -> dict[str, str]:
    return dict(re.findall(r"^(\S+) .* CPU  (.*)", output.partition("== summary")[2], re.MULTILINE))


def run(arguments: str = "", status: int = 0, **variables: str) -> dict[str, str]:
    command = [".ci/run", *arguments.split()]
    done = subprocess.run(command, env=os.environ | variables, stdout=subprocess.PIPE, text=True, check=False)
    assert done.returncode == status, done.stdout
    return outcomes(done.stdout)


@pytest.mark.parametrize("runs", ["alone", "serial", "paired", "idle"])
def test_a_failure_fails_the_run_and_stops_only_what_needs_it(runs: str) -> None:
    row("a", "false | true; true", runs=runs)
    row("b", needs=["a"])
    row("c")
    assert run(status=1) == {"a": "FAILED", "b": "NOT RUN (it needs a)", "c": "passed"}


def test_a_step_that_cannot_run_does_not_pass() -> None:
    row("a", "cannot_run here")
    assert run(status=1) == {"a": "NOT RUN"}


def test_names_select_tiers_rows_and_steps() -> None:
    row("a")
    row("b", "test {} -gt 0", "full", each=[1, 2], needs=["a"])
    row("release_b", tier="release")
    assert [*run()] == ["a"]
    assert [*run("full")] == [*run("b")] == ["a", "b_1", "b_2"]
    assert [*run("--release-names b")] == ["release_b"]
    assert run("--release-names --from b")["b_1"] == "passed"
    assert run("full --from b_2") == {"a": "passed", "b_1": "left out", "b_2": "passed"}
    assert run("absent", status=1) == run("--from b", status=1) == run("--skip ci", status=1) == {}


def test_resume_keeps_only_passes_of_the_same_source_and_size() -> None:
    row("a", "echo ${SEEDS:-200}")
    row("b", "test -e target/mended")
    run(status=1)
    Path("target/mended").touch()
    assert run("--resume") == {"a": "passed (in an earlier run)", "b": "passed"}
    assert run("--resume", SEEDS="1") == {"a": "passed", "b": "passed (in an earlier run)"}
    Path("new.rs").touch()
    assert run("--resume", SEEDS="1") == {"a": "passed", "b": "passed"}


def test_paired_steps_overlap_and_a_lone_step_waits_for_all() -> None:
    for name, runs in [("a", "idle"), ("b", "paired"), ("c", "paired")]:
        row(name, f'touch {name}; timeout 60 sh -c "until ls a b c; do sleep 0.1; done"', runs=runs)
    row("d", "ls target/checks/{a,b,c}/result.json", runs="alone")
    assert run() == dict.fromkeys("abcd", "passed")


def test_the_full_tier_tests_the_optimized_node() -> None:
    row("build", binary="slow")
    row("optimized", tier="full", binary="fast")
    row("suite", "test ${GOATQ##*/} = $EXPECTED", "full", node="build")
    assert [*run("suite", EXPECTED="slow")] == ["build", "suite"]
    assert run("full", EXPECTED="fast")["suite"] == "passed"
    assert [*run("suite", GOATQ=".ci/run", EXPECTED="run")] == ["suite"]


def test_a_signal_ends_the_running_step() -> None:
    row("a", "touch started; sleep 600")
    row("b")
    with subprocess.Popen([".ci/run"], stdout=subprocess.PIPE, text=True) as process:
        until("the step starts", Path("started").exists)
        process.terminate()
        assert outcomes(process.communicate(timeout=60)[0]) == dict.fromkeys("ab", "NOT RUN (interrupted)")
    assert process.returncode == 1


@pytest.mark.parametrize(
    "command", ["integration/run sqs", "helm/tests/check templates", "goatq_faults run --rows 1", "simulate damage"]
)
def test_a_missing_row_is_found(command: str) -> None:
    table = Table()
    table.steps = {name: step for name, step in table.steps.items() if f"{command} " not in f"{step.command} "}
    assert problems(table) == [f"no row of .ci/checks.toml runs `{command}`"]


@pytest.mark.parametrize("file", ["new/test_a.py", "clients/new/scenario.py", "tiering/test_new.py"])
def test_a_file_that_no_suite_collects_is_found(file: str) -> None:
    assert not is_run(Path(file), "")
