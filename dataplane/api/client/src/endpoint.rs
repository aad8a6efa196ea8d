//! The endpoint to connect to: from a flag, from the environment, or the local default.

use std::fmt;
use std::str::FromStr;

/// The default address of `anabranch standalone`.
const DEFAULT_URL: &str = "http://127.0.0.1:4567";

/// Environment variables for the endpoint, the most specific first.
const ENVIRONMENT_VARIABLES: [&str; 3] = [
    "ANABRANCH_ENDPOINT",
    "AWS_ENDPOINT_URL_KINESIS",
    "AWS_ENDPOINT_URL",
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scheme {
    Http,
    Https,
}

/// Scheme, host and port of a Kinesis API. Paths are ignored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    scheme: Scheme,
    host: String,
    port: u16,
}

impl Endpoint {
    /// Returns the endpoint of the flag, else of the environment, else `http://127.0.0.1:4567`.
    pub fn discover(
        flag: Option<&Endpoint>,
        environment: impl Fn(&str) -> Option<String>,
    ) -> Result<Self, InvalidEndpoint> {
        if let Some(endpoint) = flag {
            return Ok(endpoint.clone());
        }
        match ENVIRONMENT_VARIABLES
            .into_iter()
            .find_map(|name| Some((name, environment(name).filter(|value| !value.is_empty())?)))
        {
            Some((name, value)) => value
                .parse()
                .map_err(|reason| InvalidEndpoint::InVariable(name, Box::new(reason))),
            None => DEFAULT_URL.parse(),
        }
    }

    pub fn scheme(&self) -> Scheme {
        self.scheme
    }

    pub fn host(&self) -> &str {
        &self.host
    }

    pub fn port(&self) -> u16 {
        self.port
    }

    /// The value of the `Host` header, which the signature covers. Leaves out the default port of the scheme.
    pub fn authority(&self) -> String {
        if self.port == self.scheme.default_port() {
            self.host_in_url()
        } else {
            self.host_and_port()
        }
    }

    pub(crate) fn host_and_port(&self) -> String {
        format!("{}:{}", self.host_in_url(), self.port)
    }

    fn host_in_url(&self) -> String {
        if self.host.contains(':') {
            format!("[{}]", self.host)
        } else {
            self.host.clone()
        }
    }

    /// Whether the endpoint is on this machine. The client does not insist on credentials for such an endpoint.
    pub fn is_loopback(&self) -> bool {
        self.host == "localhost"
            || self
                .host
                .parse()
                .is_ok_and(|address: std::net::IpAddr| address.is_loopback())
    }
}

impl Scheme {
    fn default_port(self) -> u16 {
        match self {
            Self::Http => 80,
            Self::Https => 443,
        }
    }
}

/// Why a text names no endpoint.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidEndpoint {
    #[error("`{0}` is not a URL such as {DEFAULT_URL}")]
    NoUrl(String),
    #[error("`{0}` must begin with http:// or https://")]
    Scheme(String),
    #[error("`{0}` has no host")]
    NoHost(String),
    #[error("{0}: {1}")]
    InVariable(&'static str, Box<Self>),
}

impl FromStr for Endpoint {
    type Err = InvalidEndpoint;

    fn from_str(text: &str) -> Result<Self, InvalidEndpoint> {
        let uri: http::Uri = text
            .parse()
            .map_err(|_| InvalidEndpoint::NoUrl(text.to_owned()))?;
        let scheme = match uri.scheme_str() {
            Some("http") => Scheme::Http,
            Some("https") => Scheme::Https,
            _ => return Err(InvalidEndpoint::Scheme(text.to_owned())),
        };
        let host = uri
            .host()
            .filter(|host| !host.is_empty())
            .ok_or_else(|| InvalidEndpoint::NoHost(text.to_owned()))?;
        let host = host
            .trim_start_matches('[')
            .trim_end_matches(']')
            .to_owned();
        Ok(Self {
            scheme,
            host,
            port: uri.port_u16().unwrap_or(scheme.default_port()),
        })
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = match self.scheme {
            Scheme::Http => "http",
            Scheme::Https => "https",
        };
        write!(f, "{scheme}://{}", self.authority())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn environment(name: &str) -> Option<String> {
        match name {
            "AWS_ENDPOINT_URL" => Some("http://localhost:4566".to_owned()),
            "AWS_ENDPOINT_URL_KINESIS" => Some("https://kinesis.example".to_owned()),
            "ANABRANCH_ENDPOINT" => Some(String::new()),
            _ => None,
        }
    }

    #[test]
    fn a_flag_wins_over_the_most_specific_variable() {
        let flag: Endpoint = "http://127.0.0.1:1234".parse().expect("a URL");
        assert_eq!(Endpoint::discover(Some(&flag), environment), Ok(flag));
        let found = Endpoint::discover(None, environment).expect("a URL");
        assert_eq!(found.to_string(), "https://kinesis.example");
        assert_eq!(
            Endpoint::discover(None, |_| None)
                .expect("the default")
                .to_string(),
            DEFAULT_URL
        );
    }

    #[test]
    fn the_authority_leaves_out_the_default_port() {
        let authority = |text: &str| text.parse::<Endpoint>().expect("a URL").authority();
        assert_eq!(authority("https://kinesis.example:443/"), "kinesis.example");
        assert_eq!(
            authority("http://kinesis.example:443"),
            "kinesis.example:443"
        );
        assert_eq!(authority("http://[::1]:4567"), "[::1]:4567");
    }

    #[test]
    fn loopback_is_detected_by_name_and_by_address() {
        for (text, expected) in [
            ("http://localhost:1", true),
            ("http://[::1]:1", true),
            ("http://127.0.0.9", true),
            ("http://10.0.0.1", false),
        ] {
            assert_eq!(
                text.parse::<Endpoint>().expect("a URL").is_loopback(),
                expected,
                "{text}"
            );
        }
    }

    #[test]
    fn an_invalid_url_is_refused() {
        for text in ["127.0.0.1:4567", "ftp://x", "", "http://"] {
            assert!(text.parse::<Endpoint>().is_err(), "{text}");
        }
    }
}
