//! The `anabranch-operator` command.

use anabranch_operator::Command;

fn main() -> anyhow::Result<()> {
    anabranch_catalog::arm_failpoints()?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()?;
    match Command::from_args() {
        Command::ApplyDefinitions => runtime.block_on(anabranch_operator::apply_definitions()),
        Command::Run(options) => runtime.block_on(anabranch_operator::run(*options)),
    }
}
