//! The redirects that a pipe follows.
//!
//! Only 307 and 308 repeat the method and the body. After another redirect, the response to a GET would confirm records that
//! nobody has received. A request carries Secrets in its headers, so it stays with its origin, or changes to TLS on its host.

use reqwest::redirect::Policy;
use reqwest::{StatusCode, Url};

/// The default of `reqwest`.
const REDIRECTS_MAX: usize = 10;

/// A redirect that is not followed becomes the response.
pub(crate) fn redirect_policy() -> Policy {
    Policy::custom(|attempt| {
        if is_followed(attempt.status(), attempt.previous(), attempt.url()) {
            attempt.follow()
        } else {
            attempt.stop()
        }
    })
}

/// `previous` has the URLs of the requests so far.
fn is_followed(status: StatusCode, previous: &[Url], next: &Url) -> bool {
    let Some(last) = previous.last() else {
        return false;
    };
    let turns_on_tls =
        last.scheme() == "http" && next.scheme() == "https" && last.host() == next.host();
    matches!(status.as_u16(), 307 | 308)
        && previous.len() <= REDIRECTS_MAX
        && (last.origin() == next.origin() || turns_on_tls)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn url(text: &str) -> Url {
        text.parse().expect("a URL")
    }

    #[test]
    fn a_request_keeps_its_body_its_host_and_its_tls() {
        for (status, from, to, expected) in [
            (307, "http://a.test/in", "http://a.test/in/", true),
            (308, "https://a.test/in", "https://a.test:443/v2", true),
            (308, "http://a.test/in", "https://a.test/in", true),
            (301, "http://a.test/in", "http://a.test/in/", false),
            (302, "http://a.test/in", "http://a.test/in/", false),
            (303, "http://a.test/in", "http://a.test/in/", false),
            (307, "https://a.test/in", "http://a.test/in", false),
            (307, "http://a.test/in", "http://a.test:81/in", false),
            (307, "http://a.test/in", "https://b.test/in", false),
        ] {
            let status = StatusCode::from_u16(status).expect("a status");
            let found = is_followed(status, &[url(from)], &url(to));
            assert_eq!(found, expected, "{status} from {from} to {to}");
        }
    }

    #[test]
    fn a_loop_ends() {
        let same = url("http://a.test/");
        let previous = vec![same.clone(); REDIRECTS_MAX + 1];
        let status = StatusCode::TEMPORARY_REDIRECT;
        assert!(is_followed(status, &previous[1..], &same));
        assert!(!is_followed(status, &previous, &same));
    }
}
