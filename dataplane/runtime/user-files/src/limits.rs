//! The limits of one YAML or JSON file.

/// The levels of nesting. Without optimisation, the parser needs 22 KiB of a thread's 2 MiB of stack for each.
pub(crate) const DEPTH_MAX: usize = 48;
/// Keys, scalars, lists and maps in one file, with aliases expanded. A `DataStream` has about 30.
pub(crate) const VALUES_MAX: usize = 500_000;
/// The text of all scalars in one file, with aliases expanded.
pub(crate) const TEXT_BYTES_MAX: usize = 16 << 20;
