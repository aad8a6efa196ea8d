//! `anabranch failover`: takes the consumers of another site, with the positions that the mirrors of this site have carried.

mod report;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IsTerminal as _};
use std::time::Duration;

use anabranch_client::command::{
    ClientArgs, Failure, Outcome, Output, OutputArgs, parse_duration, print_json, print_line,
    print_message,
};
use anabranch_client::{Endpoint, Kinesis, Operation};
use anabranch_pipe_api::failover::{FailOverInput, FailoverAction, FailoverPlan, PositionKind};
use anabranch_status::shapes::{ConsumerKind, Pipe};
use anyhow::anyhow;
use clap::Args;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::admin::status_of_pipes;
use crate::consumers::{self, WatchArgs};

/// The mirrors that are failed over at the same time.
const CONCURRENCY: usize = 8;
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long `--wait` lets running consumers pass the records that were copied late.
const SETTLING_MAX: Duration = Duration::from_secs(30);

/// Continue the consumers of another site here, without reaching that site
///
/// Takes the applications of the Kinesis Client Library, the pipes and the queues of all streams that this site mirrors from the
/// other one. Each continues shortly before its last known position there, or at its own if that is later. So the command can be
/// run again at either site, which also calls off a false alarm. It shows its plan first. It exits with 3 if a consumer is not
/// prepared, or if this site lacks records that the other one is known to have.
#[derive(Debug, Args)]
#[command(after_long_help = EXAMPLES)]
pub struct FailoverArgs {
    /// The other site, as in source.endpoint of its mirrors. Needed only if this site mirrors several
    #[arg(value_name = "URL")]
    source: Option<Endpoint>,
    /// Take only the consumers of this stream. Can be given several times
    #[arg(long = "stream", value_name = "STREAM")]
    streams: Vec<String>,
    /// For a site that responds: first wait this long until each site has the records of the other, or fail
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    wait: Option<Duration>,
    /// Only show the plan
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for a confirmation on a terminal
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    watch: WatchArgs,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: OutputArgs,
}

const EXAMPLES: &str = "\
Examples:
  The other site is lost:
    anabranch failover

  Take the consumers back from the other site, with few repeats:
    anabranch failover --wait 5m

  Practise with one stream:
    anabranch failover --stream orders --wait 5m";

pub async fn run(args: FailoverArgs) -> Result<Outcome, Failure> {
    let kinesis = args.client.connect()?;
    let pipes = status_of_pipes(&kinesis).await?;
    let site = OtherSite::find(&pipes, args.source.as_ref(), &args.streams)?;
    let mut failover = Failover {
        kinesis: &kinesis,
        mirrors: site.mirrors,
        running: Vec::new(),
    };
    if let Some(wait) = args.wait {
        (args.output).print_status("waiting until each site has the records of the other");
        failover.wait_until_caught_up(wait).await?;
    }
    failover.running = failover.running_applications(&args).await?;

    let mut plans = failover.plan().await?;
    let is_text = args.output.output == Output::Text;
    if is_text {
        let own = args.client.endpoint()?;
        print_line(&format!("from {} to this site, {own}\n", site.url))?;
        print_line(&report::plan(&plans))?;
    }
    warn(&report::notes(&plans));
    if !args.dry_run {
        if !args.yes && !is_confirmed(&plans)? {
            return Err(anyhow!("nothing changed").into());
        }
        plans = failover.execute().await?;
    }

    let problems = report::problems(&plans);
    warn(&problems);
    if !is_text {
        print_json(&json!(plans))?;
    } else if !args.dry_run {
        print_line(&report::summary(&plans))?;
    }
    Ok(if problems.is_empty() {
        Outcome::Done
    } else {
        Outcome::Partly
    })
}

fn warn(sentences: &[String]) {
    for sentence in sentences {
        print_message(&format!("warning: {sentence}"));
    }
}

/// The site from which the consumers are taken.
struct OtherSite {
    url: String,
    /// The names of the mirrors that copy its streams.
    mirrors: Vec<String>,
}

impl OtherSite {
    /// Finds `site`, or the only site whose consumers are known. With any `streams`, only the mirrors into those count.
    fn find(pipes: &[Pipe], site: Option<&Endpoint>, streams: &[String]) -> Result<Self, Failure> {
        let mut by_site = BTreeMap::<&str, Vec<&Pipe>>::new();
        let mut known_sites = BTreeSet::new();
        for pipe in pipes {
            if let Some(mirror) = &pipe.mirror
                && let Some(url) = mirror.endpoint.as_deref()
            {
                by_site.entry(url).or_default().push(pipe);
                if mirror.can_carry_positions || mirror.positions.is_some() {
                    known_sites.insert(url);
                }
            }
        }
        let known_sites = Vec::from_iter(known_sites);
        let url = match (site, &known_sites[..]) {
            (_, []) => {
                let text = "no mirror here has reached another Anabranch, or the key lacks kinesis:ListStreamConsumers for its target";
                return Err(anyhow!(text).into());
            }
            (Some(site), _) => site.to_string(),
            (None, [only]) => (*only).to_owned(),
            (None, _) => String::new(),
        };
        let mut mirrors = by_site.remove(url.as_str()).ok_or_else(|| {
            let sites = known_sites.join(", ");
            Failure::usage(format!("name one of the mirrored sites: {sites}"))
        })?;

        let is_mirrored = |stream: &&String| mirrors.iter().any(|it| it.stream_name == **stream);
        if let Some(unknown) = streams.iter().find(|stream| !is_mirrored(stream)) {
            let text = format!("nothing changed, because no mirror copies {unknown} from {url}");
            return Err(Failure::usage(text));
        }
        mirrors.retain(|mirror| streams.is_empty() || streams.contains(&mirror.stream_name));
        let mirrors = mirrors.iter().map(|it| it.pipe_name.clone()).collect();
        Ok(Self { url, mirrors })
    }
}

/// Asks only on a terminal.
fn is_confirmed(plans: &[FailoverPlan]) -> io::Result<bool> {
    if !io::stdin().is_terminal() {
        return Ok(true);
    }
    warn(&report::problems(plans));
    crate::confirmation::ask("continue these consumers here?")
}

struct Failover<'a> {
    kinesis: &'a Kinesis,
    mirrors: Vec<String>,
    /// The applications whose workers run here.
    running: Vec<String>,
}

impl Failover<'_> {
    fn input(&self, mirror: &str) -> FailOverInput {
        FailOverInput {
            pipe_name: mirror.to_owned(),
            dry_run: false,
            running: self.running.clone(),
        }
    }

    async fn plan(&self) -> Result<Vec<FailoverPlan>, Failure> {
        let dry_run = |mirror: &String| FailOverInput {
            dry_run: true,
            ..self.input(mirror)
        };
        self.call(self.mirrors.iter().map(dry_run).collect()).await
    }

    async fn execute(&self) -> Result<Vec<FailoverPlan>, Failure> {
        let inputs = self.mirrors.iter().map(|mirror| self.input(mirror));
        let result = self.call(inputs.collect()).await;
        if result.is_err() {
            print_message("the failover is not complete: run the command again");
        }
        result
    }

    async fn call(&self, inputs: Vec<FailOverInput>) -> Result<Vec<FailoverPlan>, Failure> {
        let kinesis = self.kinesis;
        let calls = stream::iter(inputs)
            .map(|input| async move { kinesis.call(Operation::FAIL_OVER, &input).await });
        Ok(calls.buffered(CONCURRENCY).try_collect().await?)
    }

    /// Waits until both directions have copied the records from before this call.
    async fn wait_until_caught_up(&self, wait: Duration) -> Result<(), Failure> {
        let started = Instant::now();
        let mut plans = self.plan().await?;
        let start = plans.iter().map(|plan| plan.time).max();
        while let Some(behind) = plans.iter().find(|plan| plan.caught_up_until < start) {
            if started.elapsed() >= wait {
                return Err(anyhow!(
                    "nothing changed, because the mirror {} or its opposite has not caught up: see `anabranch status {}` at both sites. If the other site is lost, leave out --wait",
                    behind.pipe_name,
                    behind.stream_name
                )
                .into());
            }
            sleep(POLL_INTERVAL).await;
            plans = self.plan().await?;
        }

        let deadline = Instant::now() + SETTLING_MAX;
        while plans.iter().any(|plan| plan.is_settling) && Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
            plans = self.plan().await?;
        }
        Ok(())
    }

    /// The applications that the failover would move, and whose workers renew their leases.
    async fn running_applications(&self, args: &FailoverArgs) -> Result<Vec<String>, Failure> {
        let steps = self.plan().await?.into_iter().flat_map(|plan| plan.steps);
        let moved: BTreeSet<_> = steps
            .filter(|it| it.kind == PositionKind::Application && it.action == FailoverAction::Move)
            .map(|step| step.name)
            .collect();
        let before = self.renewals(&moved).await?;
        if before.is_empty() {
            return Ok(Vec::new());
        }
        (args.output).print_status("watching whether a worker is running");
        sleep(args.watch.watch).await;
        let after = self.renewals(&moved).await?.into_iter();
        let renewed = after.filter(|(name, renewals)| before.get(name) != Some(renewals));
        Ok(renewed.map(|(name, _)| name).collect())
    }

    /// The renewal marks of the leases, for each of the `applications` that has a lease with an owner.
    async fn renewals(
        &self,
        applications: &BTreeSet<String>,
    ) -> Result<BTreeMap<String, Vec<Option<String>>>, Failure> {
        let mut renewals = BTreeMap::<_, Vec<_>>::new();
        if applications.is_empty() {
            return Ok(renewals);
        }
        for consumer in consumers::list(self.kinesis, None).await? {
            let is_owned = consumer.shards.iter().any(|shard| shard.owner.is_some());
            let is_selected = consumer.kind == ConsumerKind::Application
                && applications.contains(&consumer.consumer_name);
            if is_selected && is_owned {
                let marks = consumer.shards.into_iter().map(|shard| shard.renewal);
                let known = renewals.entry(consumer.consumer_name).or_default();
                known.extend(marks);
            }
        }
        Ok(renewals)
    }
}
