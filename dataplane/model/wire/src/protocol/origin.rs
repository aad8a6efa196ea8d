//! Denies requests that another site makes in a user's browser. Pure.
//!
//! Without a sign-in, a site could point its own DNS name at this server (DNS rebinding), and its pages would have the same
//! origin as the server. So the name in `Host` must then be one that no stranger controls. With a sign-in, any name works,
//! because the browser sends the cookie only to the name that set it.

use std::net::IpAddr;
use std::str::FromStr;

use http::uri::Authority;
use http::{HeaderMap, Method, Uri, header};

use crate::error::{ApiError, ErrorKind};

/// The public DNS has no names below these.
const PRIVATE_SUFFIXES: [&str; 4] = [".localhost", ".internal", ".svc", ".svc.cluster.local"];

/// More names of the server, and of pages that may call it: `console.example.com`, `*.example.com`, or `*` for all.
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
    /// Checks a request to an API that needs no key. Programs may use any name, and so may pages on localhost. Other requests of
    /// a browser must pass [`Self::check`].
    pub fn check_open(
        &self,
        method: &Method,
        uri: &Uri,
        headers: &HeaderMap,
    ) -> Result<(), ApiError> {
        let text = |name: &str| headers.get(name).map(|it| it.to_str().unwrap_or_default());
        if let Some(origin) = text("origin") {
            let is_local = page_of(origin).is_some_and(|page| is_loopback(&page));
            return if is_local {
                Ok(())
            } else {
                self.check(uri, headers, true)
            };
        }
        // The request for an image or a frame has no `Origin`. A link may come from anywhere, because only the user sees its page.
        let is_link = text("sec-fetch-dest") == Some("document");
        if text("sec-fetch-site") == Some("cross-site") && !is_link {
            let message = "The server denies requests from pages of other sites.";
            return Err(ApiError::new(ErrorKind::AccessDeniedException, message));
        }
        // A GET of a page's own origin has no `Origin` either. A script can replace `User-Agent`, but cannot remove `Accept-Language`.
        let is_browser = text("user-agent").is_some_and(|agent| agent.starts_with("Mozilla/"))
            || (method != Method::POST && headers.contains_key(header::ACCEPT_LANGUAGE));
        if is_browser {
            self.check(uri, headers, true)
        } else {
            Ok(())
        }
    }

    /// Checks that `Host` and `Origin` are those of the server's own pages. HTTP/2 has the host in `uri`.
    pub fn check(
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
        let page = page_of(&origin).ok_or_else(|| denied("Origin", &origin))?;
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

/// `None` for the origin `null`, which any site can take with a sandboxed frame.
fn page_of(origin: &str) -> Option<Authority> {
    origin.split_once("://")?.1.parse().ok()
}

fn is_loopback(page: &Authority) -> bool {
    let name = normal(page.host());
    match name.parse::<IpAddr>() {
        // Development servers print `http://0.0.0.0:8000`, which leads to the browser's own machine.
        Ok(address) => address.is_loopback() || address.is_unspecified(),
        Err(_) => name == "localhost" || name.ends_with(".localhost"),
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
        "The server denies requests of browsers with the {header} {value}. If this name is yours, add it to --console-hosts."
    );
    ApiError::new(ErrorKind::AccessDeniedException, message)
}

#[cfg(test)]
mod tests {
    use http::HeaderName;

    use super::*;

    /// `headers` are pairs of words.
    fn header_map(headers: &str) -> HeaderMap {
        let words: Vec<_> = headers.split(' ').collect();
        let pairs = words.chunks(2).map(|pair| {
            (
                pair[0].parse::<HeaderName>().expect("a name"),
                pair[1].parse().expect("a value"),
            )
        });
        pairs.collect()
    }

    /// Whether a request passes without and with a sign-in.
    fn passes(hosts: &str, headers: &str) -> [bool; 2] {
        let hosts: Hosts = hosts.parse().expect("names");
        let headers = header_map(headers);
        [true, false].map(|is_anonymous| {
            hosts
                .check(&Uri::from_static("/"), &headers, is_anonymous)
                .is_ok()
        })
    }

    #[test]
    #[rustfmt::skip]
    fn an_open_api_serves_programs_and_local_pages_but_no_other_site() {
        let hosts: Hosts = "app.example".parse().expect("names");
        for (expected, method, uri, headers) in [
            (true, "POST", "/", "host anabranch.streams"),
            (true, "POST", "/", "host 0123.data-kinesis.localhost.localstack.cloud:4566"),
            (true, "POST", "/", "host a.example accept-language * sec-fetch-mode cors"),
            (true, "POST", "/", "host a.example origin http://localhost:3000"),
            (true, "POST", "/", "host localhost origin http://[::1]:3000"),
            (true, "POST", "/", "host localhost origin http://0.0.0.0:8000"),
            (true, "GET", "/", "host localhost sec-fetch-site cross-site sec-fetch-dest document"),
            (true, "POST", "/", "host localhost origin https://shop.localhost"),
            (true, "POST", "/", "host localhost origin https://app.example"),
            (true, "GET", "/", "host a.example:9567 user-agent Prometheus/3"),
            (true, "GET", "/", "host localhost user-agent Mozilla/5.0"),
            (false, "POST", "/", "host localhost origin https://a.example"),
            (false, "POST", "/", "host localhost origin http://203.0.113.5"),
            (false, "POST", "/", "host localhost origin http://localhost.a.example"),
            (false, "POST", "/", "host localhost origin null"),
            (false, "POST", "/", "host a.example origin http://a.example"),
            (false, "GET", "/", "host localhost sec-fetch-site cross-site"),
            (false, "GET", "/", "host a.example user-agent curl accept-language en"),
            (false, "GET", "https://a.example/", "user-agent Mozilla/5.0"),
        ] {
            let method = method.parse().expect("a method");
            let checked = hosts.check_open(&method, &Uri::from_static(uri), &header_map(headers));
            assert_eq!(checked.is_ok(), expected, "{headers}");
        }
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
