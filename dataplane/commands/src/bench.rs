//! `anabranch bench`: runs the load generator, which is the separate binary `anabranch-bench`.

use std::ffi::OsString;
use std::io::ErrorKind;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::Command;

use anabranch_client::command::Failure;
use anyhow::anyhow;
use clap::Args;

const GENERATOR: &str = "anabranch-bench";

/// Measure throughput, latencies and errors of a Kinesis endpoint under load
#[derive(Debug, Args)]
#[command(disable_help_flag = true)]
pub struct BenchArgs {
    /// Workload and flags of anabranch-bench
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<OsString>,
}

/// Rewrites `help bench …` to `bench help …`, because only the generator knows its workloads.
pub fn forward_help(arguments: &mut [OsString]) {
    if let [_, first, second, ..] = arguments
        && *first == "help"
        && *second == "bench"
    {
        std::mem::swap(first, second);
    }
}

/// Replaces this process, so that the generator gets its signals and sets its exit code. Returns only if that fails.
pub fn run(args: &BenchArgs) -> Failure {
    let generator = beside_this_binary().unwrap_or_else(|| GENERATOR.into());
    let error = Command::new(&generator)
        // The name in usage messages.
        .arg0("anabranch bench")
        .args(&args.arguments)
        .exec();
    Failure::Other(if error.kind() == ErrorKind::NotFound {
        anyhow!(
            "{GENERATOR} is neither beside this binary nor on the PATH: copy it from the release archive, or run \
             `make dev` or `cargo install --locked --path tests/bench` in the sources"
        )
    } else {
        anyhow!("cannot run {}: {error}", generator.display())
    })
}

/// Follows symbolic links: package managers link `anabranch` into another directory.
fn beside_this_binary() -> Option<PathBuf> {
    let binary = std::env::current_exe().ok()?.canonicalize().ok()?;
    Some(binary.with_file_name(GENERATOR)).filter(|path| path.is_file())
}
