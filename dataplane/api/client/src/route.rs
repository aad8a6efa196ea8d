//! How a client reaches its server.

use crate::Endpoint;

/// The way from a client to its server. The proxy is the one that `HTTP_PROXY`, `HTTPS_PROXY`, `ALL_PROXY` and `NO_PROXY` name for the
/// endpoint. If they name none, each route is direct.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Route {
    /// Directly, within one machine or cluster. Subscriptions get small buffers, which would limit their rate over a long distance.
    Local,
    /// Directly, over any distance.
    Direct,
    /// Through the proxy.
    Proxied,
    /// Like `Proxied`, but to no [link-local address](crate::link_local). The author of a pipe has chosen the endpoint.
    Guarded,
}

impl Route {
    /// The route of the command line. A proxy would take a loopback address for one of its own machine.
    pub(crate) fn of_command(endpoint: &Endpoint) -> Self {
        if endpoint.is_loopback() {
            Self::Direct
        } else {
            Self::Proxied
        }
    }
}
