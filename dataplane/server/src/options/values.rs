//! Parsers for the limits, addresses and account IDs in server settings.

use std::io::Write as _;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::str::FromStr;

use anabranch_client::command::parse_bytes;
use anabranch_domain::quota;

/// The configured value of one limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LimitSetting<T> {
    At(T),
    /// No limit.
    Off,
}

/// Parses a size in bytes, and warns if a manifest would read it differently. The warning goes to standard error, because logging is not set up yet.
pub(crate) fn parse_size(text: &str) -> Result<u64, String> {
    let bytes = parse_bytes(text).map_err(|error| error.to_string())?;
    let text = text.trim();
    if text.ends_with(['k', 'K', 'm', 'M', 'g', 'G', 't', 'T']) {
        let _ = writeln!(
            std::io::stderr(),
            "warning: `{text}` is a binary size here, but a decimal one in a manifest: write `{text}iB` or `{text}B`"
        );
    }
    Ok(bytes)
}

/// Parses a limit in bytes, or `off`.
pub(crate) fn parse_size_limit(text: &str) -> Result<LimitSetting<u64>, String> {
    if text == "off" {
        return Ok(LimitSetting::Off);
    }
    parse_size(text).map(LimitSetting::At)
}

/// Parses a rate in bytes per second, or `off`.
pub(crate) fn parse_size_rate(text: &str) -> Result<LimitSetting<u64>, String> {
    match parse_size_limit(text)? {
        LimitSetting::At(0) => {
            Err("the rate must be greater than 0; `off` removes the limit".to_owned())
        }
        rate => Ok(rate),
    }
}

/// Parses a limit on a count, or `off`.
pub(crate) fn parse_count_limit<T: FromStr>(text: &str) -> Result<LimitSetting<T>, String> {
    if text == "off" {
        return Ok(LimitSetting::Off);
    }
    let count = text
        .parse()
        .map_err(|_| "expected a whole number, or `off` for no limit".to_owned())?;
    Ok(LimitSetting::At(count))
}

/// Parses the maximum record size in KiB, within the AWS bounds. `off` stands for the upper bound.
pub(crate) fn parse_record_kib(text: &str) -> Result<LimitSetting<u32>, String> {
    match parse_count_limit(text)? {
        LimitSetting::At(kib)
            if !(quota::RECORD_SIZE_KIB_MIN..=quota::RECORD_SIZE_KIB_MAX).contains(&kib) =>
        {
            Err(format!(
                "expected {} to {}, or `off` for the maximum",
                quota::RECORD_SIZE_KIB_MIN,
                quota::RECORD_SIZE_KIB_MAX
            ))
        }
        setting => Ok(setting),
    }
}

/// Parses `HOST:PORT` of a listener. A host name resolves to its first address.
pub(crate) fn parse_listen(text: &str) -> Result<SocketAddr, String> {
    if let Ok(address) = text.parse() {
        return Ok(address);
    }
    if text.starts_with(':') {
        return Err(format!(
            "missing host: use 127.0.0.1{text} for this machine only, or 0.0.0.0{text} for all interfaces"
        ));
    }
    let mut addresses = text
        .to_socket_addrs()
        .map_err(|error| format!("expected HOST:PORT ({error})"))?;
    addresses
        .next()
        .ok_or_else(|| "the host name has no address".to_owned())
}

/// The address of a listener, or `None` if it is turned off.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OptionalListen(Option<SocketAddr>);

impl OptionalListen {
    pub fn address(self) -> Option<SocketAddr> {
        self.0
    }
}

/// Parses `HOST:PORT`, or `off`.
pub(crate) fn parse_optional_listen(text: &str) -> Result<OptionalListen, String> {
    if text == "off" {
        Ok(OptionalListen(None))
    } else {
        parse_listen(text).map(|address| OptionalListen(Some(address)))
    }
}

/// Parses an AWS account ID of twelve digits.
pub(crate) fn parse_account_id(text: &str) -> Result<String, String> {
    if text.len() == 12 && text.bytes().all(|byte| byte.is_ascii_digit()) {
        Ok(text.to_owned())
    } else {
        Err("an account ID has twelve digits, such as 000000000000".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listener_needs_a_host() {
        assert_eq!(
            parse_listen("127.0.0.1:4567"),
            Ok(SocketAddr::from(([127, 0, 0, 1], 4567)))
        );
        assert!(
            parse_listen(":4567")
                .expect_err("no host")
                .contains("0.0.0.0:4567")
        );
        assert_eq!(parse_optional_listen("off"), Ok(OptionalListen(None)));
    }

    #[test]
    fn a_limit_is_a_number_or_off() {
        assert_eq!(parse_size_limit("2MiB"), Ok(LimitSetting::At(2 << 20)));
        assert_eq!(parse_size_limit("off"), Ok(LimitSetting::Off));
        assert_eq!(parse_size_rate("2MiB"), Ok(LimitSetting::At(2 << 20)));
        assert_eq!(parse_size_rate("off"), Ok(LimitSetting::Off));
        assert!(parse_size_rate("0").is_err());
        assert_eq!(parse_count_limit("50"), Ok(LimitSetting::At(50_u32)));
        assert_eq!(parse_count_limit::<u32>("off"), Ok(LimitSetting::Off));
        assert_eq!(parse_record_kib("2048"), Ok(LimitSetting::At(2_048)));
        assert_eq!(parse_record_kib("off"), Ok(LimitSetting::Off));
        assert!(parse_record_kib("512").is_err());
        let error = parse_count_limit::<u32>("many").expect_err("no number");
        assert!(error.contains("off"), "{error}");
    }
}
