//! Finds how much memory the process may use. The budgets of pipes and of the server follow from that limit.

use anabranch_crds::quantity;
use anabranch_user_files::parse_bytes;

const PIPE_VARIABLE: &str = "ANABRANCH_PIPE_MEMORY_LIMIT";
/// The limit that is assumed for a process without one.
const LIMIT_DEFAULT: usize = 4 << 30;
/// The smallest valid limit. It also catches `512m`, which is half a byte in Kubernetes.
const LIMIT_MIN: usize = 16 << 20;
/// Version 1 of control groups shows the absence of a limit as a huge limit.
const LIMIT_MAX: usize = 4 << 40;
/// The limit in version 2 and in version 1 of control groups, as a container sees them.
const LIMIT_FILES: [&str; 2] = [
    "/sys/fs/cgroup/memory.max",
    "/sys/fs/cgroup/memory/memory.limit_in_bytes",
];

/// `ANABRANCH_PIPE_MEMORY_LIMIT`, or else the limit of the container, in bytes.
pub fn of_pipes() -> anyhow::Result<usize> {
    let Some(variable) = std::env::var_os(PIPE_VARIABLE).filter(|value| !value.is_empty()) else {
        return Ok(of_container());
    };
    let untrimmed = variable.to_string_lossy();
    let text = untrimmed.trim();
    parse(text).map_err(|advice| anyhow::anyhow!("{PIPE_VARIABLE} is {text:?}: {advice}"))
}

/// The limit of the container, in bytes.
pub fn of_container() -> usize {
    LIMIT_FILES
        .iter()
        .flat_map(std::fs::read_to_string)
        .find_map(|text| text.trim().parse::<usize>().ok())
        .filter(|limit| *limit < LIMIT_MAX)
        .unwrap_or(LIMIT_DEFAULT)
}

/// Parses a quantity of Kubernetes, or a size as in the flags.
pub fn parse(text: &str) -> Result<usize, &'static str> {
    quantity::bytes(text)
        .or_else(|| parse_bytes(text).ok().map(u128::from))
        .and_then(|bytes| usize::try_from(bytes).ok())
        .filter(|bytes| *bytes >= LIMIT_MIN)
        .ok_or("set it to a quantity of at least 16Mi, for example 1Gi")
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
