"""Write the table and the plot of a run into the manual, and print which aims it meets: `page.py FIGURES.json DOCS`."""

from __future__ import annotations

import json
import sys
from pathlib import Path

import matplotlib

matplotlib.use("Agg")
matplotlib.rcParams["svg.hashsalt"] = "anabranch"
matplotlib.rcParams["svg.fonttype"] = "none"
from matplotlib import pyplot  # noqa: E402  the backend is chosen before anything draws

BEGIN, END = "<!-- report: make autoscale-report -->", "<!-- end of report -->"
OURS = "Anabranch"
BASELINE = "Mean load"
RETRIES = ", with retries"
WHOLE_FIGURES = ("resolved_p50_secs", "resolved_p99_secs", "reshards_per_day", "open_shards", "closed_shards", "delay_max_secs")
COLOURS = {
    OURS: "#1f6f8b",
    BASELINE: "#6fb7a0",
    "AWS on-demand": "#d9822b",
    "Pravega": "#8a6fb0",
    "PIP-483": "#8f9aa3",
    "HPA, uniform": "#b5483a",
}


def main(figures: Path, docs: Path) -> None:
    report = json.loads(figures.read_text())
    page = docs / "internals" / "autoscaling-evaluation.md"
    text = page.read_text()
    before, rest = text.split(BEGIN)
    _, after = rest.split(END)
    page.write_text(before + BEGIN + "\n" + markdown(report) + END + after)
    draw(report, docs / "images" / "autoscaling.svg")
    for aim, results in aims(report):
        print(verdict(aim, results))


def markdown(report: dict) -> str:
    seeds = ", ".join(map(str, report["seeds"]))
    skews = ", ".join(map(str, report["skews"]))
    lines = [f"Seeds {seeds}; Zipf exponents {skews}. Traces use the first seed only.", ""]
    lines += [
        "| Scenario | Policy | Throttled % | Resolved p50 (s) | Resolved p99 (s) | Reshards a day | Open shards | Closed shards "
        "| Delay (s) |",
        "|---|---|--:|--:|--:|--:|--:|--:|--:|",
    ]
    lines += map(line, report["rows"])
    return "\n" + "\n".join(lines) + "\n\n"


def line(row: dict) -> str:
    score = row["score"]
    bold = "**" if row["rule"] == OURS else ""
    cells = [
        row["scenario"] if row["rule"] == OURS else "",
        f"{bold}{row['rule']}{bold}",
        f"{bold}{two_digits(score['throttled_percent'], places_max=3)}{bold}",
        *(two_digits(score[figure], places_max=0) for figure in WHOLE_FIGURES),
    ]
    return "| " + " | ".join(cells) + " |"


def two_digits(value: float, places_max: int) -> str:
    """With at most `places_max` decimal places, so that a count stays whole."""
    rounded = round(value, places_max)
    significant = float(f"{rounded:.2g}")
    return f"{significant:,g}"


#: A scenario, its figure as text, and whether that meets the aim.
Figure = tuple[str, str, bool]


def aims(report: dict) -> list[tuple[str, list[Figure]]]:
    score = {(row["scenario"], row["rule"]): row["score"] for row in report["rows"]}
    scenarios = [name for name, rule in score if rule == OURS]

    def named(*parts: str) -> list[str]:
        return [name for name in scenarios if any(part in name for part in parts)]

    def at_most(names: list[str], figure: str, most: float, unit: str = "") -> list[Figure]:
        values = [(name, score[name, OURS][figure]) for name in names]
        return [(name, f"{round(value, 2):g}{unit}", value <= most) for name, value in values]

    def throttling(name: str) -> Figure:
        now, before = (round(score[name, rule]["throttled_percent"], 3) for rule in (OURS, BASELINE))
        return name, f"{now:.3f} % against {before:.3f} %", now <= before

    def room(name: str) -> Figure:
        now, before = (score[name, rule]["open_shards"] + score[name, rule]["closed_shards"] for rule in (OURS, BASELINE))
        return name, f"{now / before:.0%}".replace("%", " %"), now <= before / 2

    def retries(name: str) -> Figure:
        factor = score[name, OURS]["open_shards"] / score[name.removesuffix(RETRIES), OURS]["open_shards"]
        return name, f"{factor:.2f} ×", factor <= 2

    traces = report["traces"]
    found = [
        ("Periodic batches: at most 1 % throttled after a minute", at_most(named("batch"), "adapted_throttled_percent", 1, " %")),
        ("Traces: at most 50 reshards a day", at_most(traces, "reshards_per_day", 50)),
        (f"Traces: at most half the open and closed shards of {BASELINE}", [room(name) for name in traces]),
        ("Retries: at most twice the shards", [retries(name) for name in named(RETRIES)]),
        ("Slow readers: less than 30 s behind after 5 minutes", at_most(named("reader"), "adapted_delay_max_secs", 29, " s")),
        ("A scheduled step: nothing throttled", at_most(named("scheduled"), "throttled_percent", 0, " %")),
    ]
    more = [figure for figure in map(throttling, scenarios) if not figure[2]]
    return [(f"No scenario throttles more than with {BASELINE}", more)] + [(aim, figures) for aim, figures in found if figures]


def verdict(aim: str, figures: list[Figure]) -> str:
    """The figures that miss the aim by name, or all of them without."""
    missed = [f"{name}: {text}" for name, text, is_met in figures if not is_met]
    return f"{'MISSED' if missed else 'met':6}  {aim}  {'; '.join(missed or [text for _, text, _ in figures])}"


def draw(report: dict, path: Path) -> None:
    """One row a scenario: the load with the shards of every rule, and beside it what was throttled."""
    scenarios = list(dict.fromkeys(course["scenario"] for course in report["courses"]))
    figure, panels = pyplot.subplots(
        len(scenarios), 2, figsize=(11, 1.9 * len(scenarios)), layout="constrained", squeeze=False, width_ratios=(2, 1)
    )
    for (shards, throttled), scenario in zip(panels, scenarios, strict=True):
        courses = [course for course in report["courses"] if course["scenario"] == scenario]
        for course in courses:
            step = max(1, len(course["load"]) // 200)
            minutes = range(0, len(course["load"]), step)
            colour = COLOURS.get(course["rule"], "grey")
            if course["rule"] == OURS:
                shards.fill_between(minutes, course["load"][::step], color="#d7dee3", linewidth=0)
            shards.plot(minutes, course["shards"][::step], color=colour, linewidth=1.1)
        scores = {row["rule"]: row["score"] for row in report["rows"] if row["scenario"] == scenario}
        rules = [rule for rule in reversed(COLOURS) if rule in scores]
        values = [scores[rule]["throttled_percent"] for rule in rules]
        drawn = throttled.barh(rules, values, color=[COLOURS[rule] for rule in rules])
        throttled.bar_label(drawn, labels=[f"{value:.3f} %" for value in values], padding=3, fontsize=7)
        shards.set_title(f"{scenario}: load (grey) and shards, by minutes", loc="left", fontsize=9)
        throttled.set_title("throttled", loc="left", fontsize=9)
        throttled.margins(x=0.25)
        for panel in (shards, throttled):
            panel.tick_params(labelsize=7)
            panel.spines[["top", "right"]].set_visible(False)
    figure.savefig(path, metadata={"Date": None})
    pyplot.close(figure)


if __name__ == "__main__":
    main(Path(sys.argv[1]), Path(sys.argv[2]))
