"""From the output of `perf script` to folded stacks and the list of functions."""

from collections import Counter

from bench.perf.stacks import fold, folded, summary

SCRIPT = """\
store commit 1     20
\tffffffff81234567 vfs_write ([kernel.kallsyms])
\t           f8350 [unknown] (/lib/x86_64-linux-gnu/libc.so.6)
\t          a1b2c3 <[u8; 4] as store::Frame>::write::h0123456789abcdef.llvm.42 (/usr/local/bin/anabranch)

tokio-rt-worker    10
\t          a1b2c3 gateway::put (/usr/local/bin/anabranch)

tokio-rt-worker    11
\t          a1b2d4 gateway::put (/usr/local/bin/anabranch)

"""


def test_samples_of_the_chosen_processes_are_added_up():
    assert folded(fold(SCRIPT, {10, 11})) == "tokio-rt-worker;gateway::put 2\n"


def test_a_stack_runs_from_the_thread_into_the_kernel():
    assert folded(fold(SCRIPT, {20})) == "store commit 1;<[u8, 4] as store::Frame>::write;[libc.so.6];vfs_write_[k] 1\n"


def test_the_summary_divides_the_cpu_time_and_counts_a_recursion_once():
    stacks = Counter({("main", "walk", "walk"): 3, ("main", "walk", "read_[k]"): 1})
    heading, _, alone, with_callees = summary(stacks, micros=40, length=1).split("\n\n")
    assert heading == "40.0 µs for a record, 4 samples, 25 % in the kernel"
    assert alone.split()[-3:] == ["75.0", "30.00", "walk"]
    assert with_callees.split()[-3:] == ["100.0", "40.00", "walk"]
