"""Scripts that were written for the last release keep working: commands, flags, variables, config files and JSON output."""

import json
import os
import re
import shutil
import signal
import subprocess
from pathlib import Path

import pytest

from harness import kinesis as k
from harness.server import Server, binary
from releases import interface
from releases.interface import LAST, run

#: Fields that 0.7.0 has removed. `Allowed`, `RecordsPerSecond` and `synced` have their content.
REMOVED_FIELDS = {"MayDiscard", "Rate", "fdatasync4KibMs", "fdatasync512KibMs"}
#: Flags whose default 0.7.0 has raised from 1 to 3.
RAISED_DEFAULTS = {"--default-replication-factor", "--restore-factor"}
#: The flags of a second way to replay, which 0.7.0 has removed. Without them, the name of the pipe is required.
REMOVED_ARGUMENTS = {("anabranch pipe replay", argument) for argument in ("--pipe", "--from", "#0")}


@pytest.fixture(scope="module")
def commands():
    return interface.command_line(Path(binary()).parent)


def test_every_command_has_its_arguments_with_the_same_defaults_variables_and_values(commands):
    lost = []
    for command, arguments in LAST.recorded("commands").items():
        for argument, facts in arguments.items():
            if (command, argument) in REMOVED_ARGUMENTS:
                continue
            today = commands.get(command, {}).get(argument)
            changed = {"default 1"} if argument in RAISED_DEFAULTS else set()
            # Without this flag, 0.7.0 keeps a longer window that the backup has.
            changed |= {"default 24h"} if argument == "--restore-window" else set()
            if today is None or not set(facts) - changed <= set(today):
                lost.append(f"{command} {argument}: was {facts}, is {today}")
    assert lost == []


def test_every_command_accepts_each_released_flag():
    commands = LAST.recorded("commands")
    flags = {(command, flag) for command in commands for flag in commands[command] if flag[0] == "-"}
    rejected = []
    for command, flag in sorted(flags - REMOVED_ARGUMENTS):
        name, *words = command.split()
        # With `--help` nothing runs. A flag that needs a value complains about that, or takes `--help` for it.
        done = run(Path(binary()).with_name(name), *words, flag, "--help")
        if done.returncode != 0 and not re.search("a value is required for|required arguments were not provided", done.stderr):
            rejected.append(f"{command} {flag}: {done.stderr}")
    assert rejected == []


def test_every_released_shell_gets_a_completion_script():
    for value in LAST.recorded("commands")["anabranch completions"]["#0"]:
        assert "anabranch" in run(binary(), "completions", value.removeprefix("value ")).stdout, value


def test_a_config_file_accepts_every_key(tmp_path):
    flags = set(LAST.recorded("commands")["anabranch standalone"]) - {"--config", "--help", "--version"}
    # The first unknown key is reported, and the server does not start.
    keys = [*(flag.removeprefix("--") for flag in flags), "the-last-key"]
    (tmp_path / "config.yaml").write_text("".join(f"{key}: x\n" for key in keys))
    done = run(binary(), "standalone", "--config", tmp_path / "config.yaml")
    assert "unknown setting `the-last-key`" in done.stderr


def test_json_output_has_every_field_with_the_same_type():
    released = LAST.recorded("outputs")
    today = interface.json_outputs(list(released))
    lost = [f"{command}: {path}" for command, paths in released.items() for path in paths if path not in today[command]]
    assert [it for it in lost if REMOVED_FIELDS.isdisjoint(re.findall(r"\.(\w+)", it))] == []


@pytest.fixture
def alone(tmp_path):
    """`anabranch` in a folder without the generator."""
    path = tmp_path / "anabranch"
    try:
        os.link(binary(), path)
    except OSError:
        shutil.copy(binary(), path)
    yield path
    path.unlink()


def test_bench_names_the_missing_generator(alone):
    done = run(alone, "bench", "disk", PATH=str(alone.parent))
    assert done.returncode == 1
    assert "anabranch-bench is neither beside this binary nor on the PATH" in done.stderr


def test_bench_finds_the_generator_on_the_path(alone):
    done = run(alone, "bench", "disk", "--help", PATH=str(Path(binary()).parent))
    assert "Usage: anabranch bench disk" in done.stdout, done.stderr


def test_bench_finds_the_generator_behind_a_symbolic_link(tmp_path):
    (tmp_path / "anabranch").symlink_to(binary())
    done = run(tmp_path / "anabranch", "help", "bench", "disk", PATH=str(tmp_path))
    assert "Usage: anabranch bench disk" in done.stdout, done.stderr


def test_bench_has_the_exit_code_of_the_generator():
    done = run(binary(), "bench", "disk", "--no-such-flag")
    assert done.returncode == 2 and "unexpected argument '--no-such-flag'" in done.stderr


@pytest.mark.parametrize(
    ("flags", "records"),
    [
        (["--rounds=2"], 1000),
        (["--rounds=1", "--no-acknowledge"], 500),
        (["--rounds=1", "--no-acknowledge", "--dead-letters"], 500),
    ],
)
def test_bench_receives_each_record_of_a_queue_once_and_deletes_it(flags: list[str], records: int) -> None:
    with Server() as server:
        load = ["--workers=3", "--shards=3", "--backlog=500", "--record-size=10", "--warmup=0s", "--duration=1m", *flags]
        done = run(binary(), "bench", "queue", *load, "--output=json", ANABRANCH_ENDPOINT=server.endpoint)
        assert done.returncode == 0, done.stdout + done.stderr
        report = json.loads(done.stdout)
        assert (report["records"], report["shards"], report["errors"]) == (records, 3, {})
        assert ("acknowledgeLatencyMs" in report) == ("--no-acknowledge" not in flags)
        kinesis = k.client(server)
        k.eventually(lambda: not kinesis.list_streams()["StreamNames"], what="the stream is deleted")
        assert kinesis.list_queues()["QueueSummaries"] == []


def test_a_signal_for_bench_ends_the_generator():
    with Server() as server:
        command = [binary(), "bench", "put-records", "--stream", "load", "--rate", "10", "--duration", "5m"]
        process = subprocess.Popen(command, env={"ANABRANCH_ENDPOINT": server.endpoint}, stderr=subprocess.PIPE)
        try:
            k.eventually(lambda: k.client(server).list_streams()["StreamNames"] == ["load"], what="the generator's stream")
            process.terminate()
            # A generator that lived on would keep the pipe open.
            process.communicate(timeout=60)
            assert process.returncode == -signal.SIGTERM
        finally:
            process.kill()


@pytest.mark.parametrize(("size", "warns"), [("10M", True), ("10MiB", False), ("10MB", False), ("10", False)])
def test_a_size_that_a_manifest_reads_differently_is_accepted_with_a_warning(size, warns):
    with Server("--scrub-rate", size) as server:
        assert ("write `10MiB` or `10MB`" in server.log()) == warns
