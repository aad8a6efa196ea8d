//! Stops a build for macOS whose `RocksDB` would lose synced data in a power failure.
//!
//! `fsync` leaves the data in the drive's cache there. `RocksDB` uses `F_FULLFSYNC` only if it is compiled with `HAVE_FULLFSYNC`,
//! which `librocksdb-sys` does not define. `.cargo/config.toml` does, but `cargo install --git` ignores that file.

use std::env;

const FLAG: &str = "-DHAVE_FULLFSYNC";

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let target = env::var("TARGET").expect("Cargo sets it");
    if !target.contains("apple") {
        return;
    }
    let variable = |name: &str| {
        println!("cargo::rerun-if-env-changed={name}");
        env::var(name).ok()
    };
    // RocksDB's own build systems define it.
    let is_prebuilt = variable("ROCKSDB_LIB_DIR").is_some();
    let for_target = format!("CXXFLAGS_{}", target.replace('-', "_"));
    let flags = [variable("CXXFLAGS"), variable(&for_target)];
    if !is_prebuilt && !flags.iter().flatten().any(|flags| flags.contains(FLAG)) {
        println!("cargo::error=on macOS, RocksDB is durable only with CXXFLAGS={FLAG}: set it");
    }
}
