"""Folds the output of `perf script` into stacks, and lists the functions with the most samples. Pure."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterable
from pathlib import PurePath

#: What `fold` expects of `perf script --fields`.
FIELDS = "comm,pid,ip,sym,dso"
HEADER = re.compile(r"\s*(?P<thread>.*?)\s+(?P<pid>\d+)\s*")
FRAME = re.compile(r"\s*[0-9a-f]+ (?P<symbol>.*) \((?P<file>.*)\)\s*")
#: Rust's hash and LLVM's suffix tell the copies of one function apart, and change with each build.
COPY = re.compile(r"(::h[0-9a-f]{16})?( ?\(?\.llvm\.\d+\)?)?$")
#: Tools for flame graphs colour the frames with this suffix.
KERNEL = "_[k]"
#: The name of the thread, and then the functions from the outermost to the innermost.
Stack = tuple[str, ...]


def fold(script: str, pids: Collection[int]) -> Counter[Stack]:
    """Counts the samples of these processes for each stack."""
    stacks: Counter[Stack] = Counter()
    for sample in script.split("\n\n"):
        first, *frames = sample.strip("\n").split("\n")
        header = HEADER.fullmatch(first)
        if header and int(header["pid"]) in pids:
            stacks[(header["thread"], *map(function, reversed(frames)))] += 1
    return stacks


def function(line: str) -> str:
    frame = FRAME.fullmatch(line)
    if not frame:
        raise ValueError(f"perf has printed an unknown kind of frame: {line!r}")
    file = PurePath(frame["file"]).name.strip("[]")
    # A semicolon, as in the type of an array, would separate frames in a folded stack.
    name = f"[{file}]" if frame["symbol"] == "[unknown]" else COPY.sub("", frame["symbol"]).replace(";", ",")
    return name + KERNEL if file == "kernel.kallsyms" else name


def folded(stacks: Counter[Stack]) -> str:
    return "".join(f"{';'.join(stack)} {count}\n" for stack, count in sorted(stacks.items()))


def summary(stacks: Counter[Stack], micros: float, length: int) -> str:
    """The threads and the first `length` functions, with their share of the samples and of `micros`."""
    total = stacks.total()
    threads: Counter[str] = Counter()
    own: Counter[str] = Counter()
    with_callees: Counter[str] = Counter()
    for stack, count in stacks.items():
        threads[stack[0]] += count
        own[stack[-1]] += count
        # A recursive function counts once for a sample.
        with_callees.update(dict.fromkeys(stack[1:], count))
    in_kernel = sum(count for name, count in own.items() if name.endswith(KERNEL))

    def table(title: str, counts: Iterable[tuple[str, int]]) -> str:
        rows = (f"{100 * count / total:6.1f} {micros * count / total:9.2f}  {name}" for name, count in counts)
        return "\n".join([f"{'%':>6} {'µs':>9}  {title}", *rows])

    parts = (
        f"{micros:,.1f} µs for a record, {total:,} samples, {100 * in_kernel / total:.0f} % in the kernel",
        table("Thread", threads.most_common(length)),
        table("Function alone", own.most_common(length)),
        table("Function with what it calls", with_callees.most_common(length)),
    )
    return "\n\n".join(parts) + "\n"
