//! Denies requests that another site makes in a user's browser. Pure.
//!
//! Without a sign-in, a site could point its own DNS name at this server (DNS rebinding), and its pages would have the same
//! origin as the console. So the name in `Host` must then be one that no stranger controls. With a sign-in, any name works,
//! because the browser sends the cookie only to the name that set it.

use std::net::IpAddr;
use std::str::FromStr;

use anabranch_wire::{ApiError, ErrorKind};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, Uri, header};

/// The public DNS has no names below these.
const PRIVATE_SUFFIXES: [&str; 4] = [".localhost", ".internal", ".svc", ".svc.cluster.local"];

/// More names of the console: `console.example.com`, `*.example.com`, or `*` for all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Hosts(Vec<String>);

impl FromStr for Hosts {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let names = text.split(',').map(str::trim).filter(|it| !it.is_empty()).map(|name| {
            let rest = name.strip_prefix("*.").unwrap_or(name);
            let is_name = rest.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_.".contains(letter));
            if is_name || name == "*" || name.parse::<IpAddr>().is_ok() {
                Ok(normal(name))
            } else {
                Err(format!("`{name}` is not a host name: write it without scheme and port, such as console.example.com"))
            }
        });
        names.collect::<Result<_, _>>().map(Self)
    }
}

impl Hosts {
    /// Checks `Host` and `Origin`. HTTP/2 has the host in `uri`.
    pub(crate) fn check(
        &self,
        uri: &Uri,
        headers: &HeaderMap,
        is_anonymous: bool,
    ) -> Result<(), ApiError> {
        let text = |name: &str| Some(String::from_utf8_lossy(headers.get(name)?.as_bytes()));
        let host = uri
            .authority()
            .map(|authority| authority.as_str().into())
            .or_else(|| text(header::HOST.as_str()));
        let is_trusted =
            |authority: &Authority| !is_anonymous || is_private(authority) || self.has(authority);
        if let Some(host) = &host
            && !host
                .parse::<Authority>()
                .map_or(!is_anonymous, |it| is_trusted(&it))
        {
            return Err(denied("Host", host));
        }
        let Some(origin) = text(header::ORIGIN.as_str()) else {
            return Ok(());
        };
        let page = origin
            .split_once("://")
            .and_then(|(_, rest)| rest.parse::<Authority>().ok())
            .ok_or_else(|| denied("Origin", &origin))?;
        // A proxy may replace `Host`. Then the browser or the proxy says that the page is the console's own.
        let hosts = [host, text("x-forwarded-host")];
        let is_own = hosts.iter().flatten().any(|host| is_same(host, &page))
            || text("sec-fetch-site").is_some_and(|site| site == "same-origin");
        if self.has(&page) || (is_own && is_trusted(&page)) {
            Ok(())
        } else {
            Err(denied("Origin", &origin))
        }
    }

    fn has(&self, authority: &Authority) -> bool {
        let name = normal(authority.host());
        self.0.iter().any(|listed| match listed.strip_prefix('*') {
            Some(suffix) => name.ends_with(suffix),
            None => name == *listed,
        })
    }
}

fn normal(name: &str) -> String {
    name.trim_matches(['[', ']'])
        .trim_end_matches('.')
        .to_ascii_lowercase()
}

/// Whether no stranger can point this name at the server.
fn is_private(authority: &Authority) -> bool {
    let name = normal(authority.host());
    name.parse::<IpAddr>().is_ok()
        || !name.contains('.')
        || PRIVATE_SUFFIXES.iter().any(|it| name.ends_with(it))
}

/// Some proxies forward the host without its port.
fn is_same(host: &str, page: &Authority) -> bool {
    host.parse::<Authority>().is_ok_and(|host| {
        normal(host.host()) == normal(page.host())
            && host
                .port_u16()
                .is_none_or(|port| page.port_u16() == Some(port))
    })
}

fn denied(header: &str, value: &str) -> ApiError {
    let message = format!(
        "The console denies requests with the {header} {value}. If this is a name of the console, add it to --console-hosts."
    );
    ApiError::new(ErrorKind::AccessDeniedException, message)
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderName;

    use super::*;

    /// Whether a request passes without and with a sign-in. `headers` are pairs of words.
    fn passes(hosts: &str, headers: &str) -> [bool; 2] {
        let hosts: Hosts = hosts.parse().expect("names");
        let words: Vec<_> = headers.split(' ').collect();
        let pairs = words.chunks(2).map(|pair| {
            (
                pair[0].parse::<HeaderName>().expect("a name"),
                pair[1].parse().expect("a value"),
            )
        });
        let headers: HeaderMap = pairs.collect();
        [true, false].map(|is_anonymous| {
            hosts
                .check(&Uri::from_static("/"), &headers, is_anonymous)
                .is_ok()
        })
    }

    #[test]
    fn port_forwards_services_and_proxies_need_no_setting() {
        for headers in [
            "host 127.0.0.1:9567 origin http://127.0.0.1:9567",
            "host [::1]:9567 origin http://[::1]:9567",
            "host LOCALHOST:8080 origin http://localhost:8080",
            "host anabranch:9567",
            "host anabranch.prod.svc:9567",
            "host anabranch.prod.svc.cluster.local.:9567",
            "host localhost origin http://localhost:8080",
            "host 10.0.0.1:9567 origin http://localhost:8080 sec-fetch-site same-origin",
        ] {
            assert_eq!(passes("", headers), [true, true], "{headers}");
        }
    }

    #[test]
    fn a_public_name_needs_a_sign_in_or_the_setting() {
        for headers in [
            "host a.example.com",
            "host a.example.com origin https://a.example.com",
            "host 10.0.0.1:9567 origin https://a.example.com sec-fetch-site same-origin",
            "host 10.0.0.1:9567 origin https://a.example.com x-forwarded-host a.example.com",
            "host 127.0.0.1.example.com",
            "host localhost.example.com",
        ] {
            assert_eq!(passes("", headers), [false, true], "{headers}");
            assert_eq!(
                passes("example.com,*.ample.com", headers),
                [false, true],
                "{headers}"
            );
            assert_eq!(
                passes("other, *.Example.com", headers),
                [true, true],
                "{headers}"
            );
        }
    }

    #[test]
    fn pages_of_other_origins_are_denied() {
        for origin in ["https://a.example.com", "http://127.0.0.1:3000", "null"] {
            assert_eq!(
                passes("", &format!("host 127.0.0.1:9567 origin {origin}")),
                [false, false],
                "{origin}"
            );
        }
        assert_eq!(
            passes(
                "a.example.com",
                "host 10.0.0.1:9567 origin http://a.example.com"
            ),
            [true, true]
        );
        assert!("https://a.example.com".parse::<Hosts>().is_err());
    }
}
