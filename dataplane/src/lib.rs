//! The `anabranch` binary. It parses the command line, and calls a server in `anabranch-server` or a client command in
//! `anabranch-commands`.

pub mod cli;
