//! Entry point of the `anabranch` command.

/// A put allocates and frees many small buffers (`docs/internals/adr/0013-threads-and-memory.md`).
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    anabranch::cli::main()
}
