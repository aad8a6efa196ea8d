//! Simulates streams over hours and days, second by second, to compare the autoscaler with the rules of other systems.
//!
//! Runs the product's own decision ([`anabranch_autoscale`]), load meter and load sketch. The keys, the producers, a
//! consumer, the scrapes and the time that a reshard takes are simulated. Writes figures as JSON; `page.py` makes them readable.
//! The same arguments give the same bytes.

#![allow(
    clippy::cast_possible_truncation,
    clippy::cast_precision_loss,
    clippy::cast_sign_loss,
    reason = "seconds, shards and shares of a simulation: small, and not exact to begin with"
)]

mod consumer;
mod keys;
mod noise;
mod policies;
mod producers;
mod scenario;
mod score;
mod shard;
mod simulation;
mod stream;
mod trace;

use std::path::PathBuf;

use anyhow::Context as _;
use serde::Serialize;

use crate::policies::Rule;
use crate::scenario::Scenario;
use crate::score::Score;

/// The exponents of Zipf's law with which the load is distributed over the keys.
const SKEWS: [f64; 3] = [0.6, 1.0, 1.5];

/// The result of one rule in one scenario, over all skews and seeds.
#[derive(Serialize)]
struct Row {
    scenario: String,
    rule: &'static str,
    score: Score,
}

/// The load and the number of shards of one run over time, for the plot.
#[derive(Serialize)]
struct Course {
    scenario: String,
    rule: &'static str,
    load: Vec<f64>,
    shards: Vec<f64>,
}

#[derive(Serialize)]
struct Report {
    seeds: Vec<u64>,
    skews: Vec<f64>,
    traces: Vec<String>,
    rows: Vec<Row>,
    courses: Vec<Course>,
}

/// `anabranch-autoscale-report [--seeds 101,102] [--only NAME] [--skew 1.0] [--ours] [--traces DIR] OUT.json`
fn main() -> anyhow::Result<()> {
    let mut arguments = std::env::args().skip(1);
    let mut seeds = vec![101, 102, 103];
    let mut traces = None;
    let mut out = None;
    let mut only = None;
    let mut rules = Rule::ALL.to_vec();
    let mut skews = SKEWS.to_vec();
    while let Some(argument) = arguments.next() {
        let mut value = || arguments.next().context("a value is missing");
        match argument.as_str() {
            "--seeds" => {
                let seeds_text = value()?;
                let numbers = seeds_text.split(',').map(str::parse);
                seeds = numbers.collect::<Result<_, _>>().context("seeds")?;
            }
            "--only" => only = Some(value()?),
            "--skew" => skews = vec![value()?.parse().context("skew")?],
            "--ours" => rules = Rule::OURS.to_vec(),
            "--traces" => traces = Some(PathBuf::from(value()?)),
            _ => out = Some(PathBuf::from(argument)),
        }
    }
    let out = out.context("say where to write to")?;
    let mut scenarios = Scenario::generated();
    if let Some(folder) = traces {
        scenarios.extend(trace::read_folder(&folder)?);
    }
    if let Some(only) = &only {
        scenarios.retain(|scenario| scenario.name.contains(only));
    }
    let report = run(&scenarios, &rules, seeds, skews);
    std::fs::write(&out, serde_json::to_vec_pretty(&report)?)
        .with_context(|| format!("write {}", out.display()))?;
    Ok(())
}

fn run(scenarios: &[Scenario], rules: &[Rule], seeds: Vec<u64>, skews: Vec<f64>) -> Report {
    let mut rows = Vec::new();
    let mut courses = Vec::new();
    for scenario in scenarios {
        // Traces are long, so one seed gives as much data as many seeds of another scenario.
        let seeds = &seeds[..if scenario.is_trace() { 1 } else { seeds.len() }];
        let skews = &skews[..if scenario.has_even_keys {
            1
        } else {
            skews.len()
        }];
        // The other rules are compared on smooth load with skew, which is what they were made for.
        let is_for_all = !scenario.has_even_keys && scenario.adapted_from == 0;
        for &rule in rules
            .iter()
            .filter(|rule| is_for_all || Rule::OURS.contains(rule))
        {
            let outcomes: Vec<_> = std::thread::scope(|scope| {
                let runs_with_skew = |&skew: &f64| {
                    let run = move |&seed| {
                        scope.spawn(move || simulation::simulate(scenario, rule, skew, seed))
                    };
                    seeds.iter().map(run)
                };
                // All threads start before the first one is joined.
                let runs: Vec<_> = skews.iter().flat_map(runs_with_skew).collect();
                runs.into_iter()
                    .map(|run| run.join().expect("a run does not panic"))
                    .collect()
            });
            let plotted = &outcomes[skews.len() / 2 * seeds.len()];
            courses.extend(is_for_all.then(|| Course {
                scenario: scenario.name.clone(),
                rule: rule.name(),
                load: plotted.by_minute(|second| second.offered),
                shards: plotted.by_minute(|second| second.shards),
            }));
            let score = Score::of(&outcomes, scenario.adapted_from);
            println!("{:36} {:14} {score}", scenario.name, rule.name());
            rows.push(Row {
                scenario: scenario.name.clone(),
                rule: rule.name(),
                score,
            });
        }
    }
    let traces = scenarios.iter().filter(|scenario| scenario.is_trace());
    Report {
        seeds,
        skews,
        traces: traces.map(|trace| trace.name.clone()).collect(),
        rows,
        courses,
    }
}
