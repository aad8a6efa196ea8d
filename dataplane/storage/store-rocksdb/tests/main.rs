//! Integration tests in one binary, because each binary links RocksDB. `broken_disk` has its own binary, because its
//! fail-points and limits affect the whole process.

mod conformance;
mod crash;
mod data_dir;
mod erasure;
mod full_disk;
mod index_damage;
mod inspection;
mod integrity;
mod model;
mod power_loss;
#[cfg(target_os = "linux")]
mod regrouping;
mod space;
mod support;
mod torn_log;
mod torn_manifest;
