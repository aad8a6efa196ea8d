"""Profiles the gateway and the shard pods with perf, under the load of a row: `make profile`.

It takes the working tree unless a commit is named. The cluster is that of `make compare ARGS=--keep`, and keeps running.
"""

from __future__ import annotations

import argparse
import contextlib
import select
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from bench.comparison.selection import positive
from bench.paired.builds import Build
from bench.paired.experiment import Side, Turn, warm_experiment
from bench.paired.row import Row
from bench.perf import stacks
from bench.replicated import testbed
from image.anabranch import ROOT

#: Virtual machines often have no other event. The frequency avoids sampling in step with timers.
#: With `--pid` in place of all processes, perf keeps a core busy once a thread has ended.
SAMPLING = ("--all-cpus", "--event", "cpu-clock", "--freq", "997", "--call-graph", "fp")
PERF_SECONDS_MAX = 300
DATA = "perf.data"
#: perf copies the binaries out of the containers into this folder, so that the data stays readable without the pods.
SYMBOLS = "symbols"
DEBUG_FILES = Path("/usr/lib/debug/.build-id")
FUNCTIONS_IN_FILE = 100
FUNCTIONS_PRINTED = 12


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="make profile", description=__doc__)
    Build.add_flags(parser)
    Row.add_flags(parser)
    parser.add_argument("--seconds", type=positive, default=10, help="of the load (default: 10)")
    parser.add_argument("--out", type=ROOT.joinpath, default="target/bench/profile", help="default: %(default)s")
    return parser.parse_args()


def perf(folder: Path, *arguments: str) -> list[str]:
    return ["perf", "--buildid-dir", str(folder / SYMBOLS), *arguments]


@contextlib.contextmanager
def recording(folder: Path) -> Iterator[None]:
    """perf records for as long as its command runs. That is `cat`, whose echo shows the start, and which ends with its input."""
    command = perf(folder, "record", *SAMPLING, "--output", str(folder / DATA), "--", "cat")
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as recorder:
        try:
            recorder.stdin.write(b"\n")
            if not select.select([recorder.stdout], [], [], PERF_SECONDS_MAX)[0] or not recorder.stdout.readline():
                raise RuntimeError("perf record has not started")
            yield
            recorder.communicate(timeout=PERF_SECONDS_MAX)
        finally:
            recorder.kill()
    if recorder.returncode != 0:
        raise RuntimeError(f"perf record has exited with {recorder.returncode}")
    link_debug_files(folder)


def link_debug_files(folder: Path) -> None:
    """Only libc6-dbg has the names of functions such as memmove. perf would look for its files in the container."""
    for copy in (folder / SYMBOLS).rglob("elf"):
        build_id = copy.parent.name
        debug_file = DEBUG_FILES / build_id[:2] / f"{build_id[2:]}.debug"
        if debug_file.exists() and not copy.with_name("debug").exists():
            copy.with_name("debug").symlink_to(debug_file)


def read_script(folder: Path) -> str:
    """c++filt knows both of Rust's schemes for symbols and that of C++. What perf knows depends on how it was built."""
    command = perf(folder, "script", "--input", str(folder / DATA), "--fields", stacks.FIELDS, "--no-demangle", "--no-inline")
    options = {"stdout": subprocess.PIPE, "check": True, "timeout": PERF_SECONDS_MAX}
    mangled = subprocess.run(command, **options).stdout
    return subprocess.run(["c++filt", "--no-params", "--no-verbose"], input=mangled, **options).stdout.decode(errors="replace")


def write_reports(folder: Path, title: str, side: Side, turn: Turn) -> str:
    """Returns a short form of them."""
    script = read_script(folder)
    parts = [title]
    for name, pids, micros in (("gateway", side.gateway_pids, turn.gateway_micros), ("pods", side.pod_pids, turn.pod_micros)):
        found = stacks.fold(script, pids)
        if not found:
            raise RuntimeError(f"perf has no samples of the {name}: raise --seconds")
        (folder / f"{name}.folded").write_text(stacks.folded(found))
        heading = f"{title}\n{name} (--pid {','.join(map(str, pids))})"
        (folder / f"{name}.txt").write_text(f"{heading}: {stacks.summary(found, micros, FUNCTIONS_IN_FILE)}")
        # The last table begins with `main` and the runtime, so its first rows say nothing.
        short_form = stacks.summary(found, micros, FUNCTIONS_PRINTED).rpartition("\n\n")[0]
        parts.append(f"{name}: {short_form}")
    parts.append(f"written: {folder}/gateway.txt, pods.txt, gateway.folded, pods.folded")
    parts.append(f"to browse: {' '.join(perf(folder, 'report', '--input', str(folder / DATA)))}")
    return "\n\n".join(parts)


def main() -> None:
    # A stop from outside ends as ^C does, through every `with`.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    chosen = parse()
    if chosen.down:
        testbed.remove_kept()
        return
    if not shutil.which("perf"):
        sys.exit("bench: perf is missing: install the packages linux-perf and libc6-dbg")
    row = Row.of(chosen)
    build = Build.named(chosen) or Build.of_tree()
    chosen.out.mkdir(parents=True, exist_ok=True)
    results = sys.stdout
    with (
        contextlib.redirect_stdout(sys.stderr),
        testbed.running_cluster(keep=True) as cluster,
        warm_experiment(cluster, [build], chosen.set, row) as experiment,
    ):
        (side,) = experiment.sides
        # The binaries of an earlier profile would pile up here.
        shutil.rmtree(chosen.out / SYMBOLS, ignore_errors=True)
        with recording(chosen.out):
            turn = experiment.turn(side, chosen.seconds)
        title = f"{build.title}: {row}; {turn.records_per_second:,.0f} records/s"
        print(f"\n{write_reports(chosen.out, title, side, turn)}\n", file=results, flush=True)


if __name__ == "__main__":
    try:
        main()
    except (AssertionError, RuntimeError) as error:
        sys.exit(f"bench: {error}")
