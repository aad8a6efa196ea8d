//! How much memory the process may use. Its budgets follow from that.

use anabranch_client::command::parse_bytes;
use anabranch_crds::quantity;

const PIPE_VARIABLE: &str = "ANABRANCH_PIPE_MEMORY_LIMIT";
/// For a process without a limit.
const LIMIT_DEFAULT: usize = 4 << 30;
/// Also catches `512m`, which is half a byte in Kubernetes.
const LIMIT_MIN: usize = 16 << 20;
/// Version 1 of control groups shows no limit as a huge one.
const LIMIT_MAX: usize = 4 << 40;
/// Version 2 and version 1 of control groups, as a container sees them.
const LIMIT_FILES: [&str; 2] = [
    "/sys/fs/cgroup/memory.max",
    "/sys/fs/cgroup/memory/memory.limit_in_bytes",
];

/// `ANABRANCH_PIPE_MEMORY_LIMIT`, or else the limit of the container, in bytes.
pub(crate) fn of_pipes() -> anyhow::Result<usize> {
    let Some(text) = std::env::var_os(PIPE_VARIABLE).filter(|it| !it.is_empty()) else {
        return Ok(of_container());
    };
    let text = text.to_string_lossy();
    let text = text.trim();
    parse(text).map_err(|advice| anyhow::anyhow!("{PIPE_VARIABLE} is {text:?}: {advice}"))
}

/// In bytes.
pub(crate) fn of_container() -> usize {
    let mut texts = LIMIT_FILES.iter().flat_map(std::fs::read_to_string);
    let limit = texts.find_map(|text| text.trim().parse::<usize>().ok());
    let limit = limit.filter(|limit| *limit < LIMIT_MAX);
    limit.unwrap_or(LIMIT_DEFAULT)
}

/// A quantity of Kubernetes, or a size as in the flags.
pub(crate) fn parse(text: &str) -> Result<usize, &'static str> {
    let bytes = quantity::bytes(text).or_else(|| parse_bytes(text).ok().map(u128::from));
    let bytes = bytes.and_then(|bytes| usize::try_from(bytes).ok());
    let bytes = bytes.filter(|bytes| *bytes >= LIMIT_MIN);
    bytes.ok_or("set it to a quantity of at least 16Mi, for example 1Gi")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_is_a_quantity_or_an_error() {
        for text in ["1Gi", "1GiB", "1024Mi", "1073741824"] {
            assert_eq!(parse(text), Ok(1 << 30), "{text}");
        }
        assert_eq!(parse("1.5G"), Ok(1_500_000_000));
        for text in ["much", "0", "512m", "-1Gi", "1Gi2"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
