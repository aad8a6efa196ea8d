//! Resource usage of a process, from `/proc` on Linux: CPU time, memory, and bytes written to disk.

use std::fs;

/// Clock ticks per second, the unit of CPU times in `/proc`. It is 100 on all common Linux systems.
const TICKS_PER_SECOND: f64 = 100.0;

/// The resource usage of a process since its start.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct Usage {
    pub cpu_seconds: f64,
    pub resident_bytes: u64,
    pub written_bytes: u64,
}

impl Usage {
    /// Reads the usage of process `pid`. `None` if that fails.
    pub(crate) fn of(pid: u32) -> Option<Self> {
        let read = |file: &str| fs::read_to_string(format!("/proc/{pid}/{file}")).ok();
        Some(Self {
            cpu_seconds: cpu_seconds(&read("stat")?)?,
            resident_bytes: field(&read("status")?, "VmRSS:").unwrap_or(0) * 1024,
            // Readable only by the owner of the process and root.
            written_bytes: read("io")
                .and_then(|text| field(&text, "write_bytes:"))
                .unwrap_or(0),
        })
    }

    /// Adds the usage of a later period. Memory is the later value.
    pub(crate) fn add(&mut self, later: Self) {
        self.cpu_seconds += later.cpu_seconds;
        self.resident_bytes = later.resident_bytes;
        self.written_bytes += later.written_bytes;
    }

    /// The usage since `before`. Memory is the current value.
    fn since(self, before: Self) -> Self {
        Self {
            cpu_seconds: self.cpu_seconds - before.cpu_seconds,
            resident_bytes: self.resident_bytes,
            written_bytes: self.written_bytes.saturating_sub(before.written_bytes),
        }
    }
}

/// The usage of the load generator, and of the server if it can be measured.
#[derive(Debug)]
pub(crate) struct Usages {
    pub client: Usage,
    pub server: Option<Usage>,
}

impl Usages {
    fn now(server_pid: Option<u32>) -> Self {
        Self {
            client: Usage::of(std::process::id()).unwrap_or_default(),
            server: server_pid.and_then(Usage::of),
        }
    }
}

/// Measures the usage of this process and, if its ID is known, of the server.
#[derive(Debug)]
pub(crate) struct UsageMeter {
    server_pid: Option<u32>,
    at_start: Usages,
}

impl UsageMeter {
    pub(crate) fn start(server_pid: Option<u32>) -> Self {
        Self {
            server_pid,
            at_start: Usages::now(server_pid),
        }
    }

    /// The usage of this process and of the server since the start.
    pub(crate) fn read(&self) -> Usages {
        let Usages { client, server } = Usages::now(self.server_pid);
        Usages {
            client: client.since(self.at_start.client),
            server: server
                .zip(self.at_start.server)
                .map(|(now, before)| now.since(before)),
        }
    }
}

/// User and system time. The fields follow the process name, which may contain parentheses, so search for the last one.
fn cpu_seconds(stat: &str) -> Option<f64> {
    let (_, after_name) = stat.rsplit_once(')')?;
    let mut fields = after_name.split_ascii_whitespace().skip(11);
    let user: f64 = fields.next()?.parse().ok()?;
    let system: f64 = fields.next()?.parse().ok()?;
    Some((user + system) / TICKS_PER_SECOND)
}

fn field(text: &str, name: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    line.split_ascii_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_name_may_contain_parentheses() {
        let stat = "17 (a (b) c) S 1 2 3 4 5 6 7 8 9 10 250 50 0 0 20 0 1";
        assert!((cpu_seconds(stat).expect("well-formed") - 3.0).abs() < 1e-9);
    }

    #[test]
    fn a_field_is_found_by_its_name() {
        assert_eq!(field("Name: x\nVmRSS:\t  1234 kB\n", "VmRSS:"), Some(1234));
        assert_eq!(field("", "VmRSS:"), None);
    }
}
