//! The limits of one YAML or JSON file.

/// The levels of nesting. `serde_yaml` has the same limit.
pub(crate) const DEPTH_MAX: usize = 128;
/// Keys, scalars, lists, maps and anchors in one file, with aliases expanded. A `DataStream` has about 30.
pub(crate) const VALUES_MAX: usize = 500_000;
/// The text of all scalars in one file, with aliases expanded.
pub(crate) const TEXT_BYTES_MAX: usize = 16 << 20;
