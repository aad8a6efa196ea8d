//! Entry point of the `anabranch` command.

fn main() -> std::process::ExitCode {
    anabranch::cli::main()
}
