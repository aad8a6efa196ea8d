//! How a client reaches its server.

/// The way from a client to its server. The proxy is the one that `HTTP_PROXY`, `HTTPS_PROXY`, `ALL_PROXY` and `NO_PROXY` name for the
/// endpoint. If they name none, each route is direct.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Route {
    /// Directly, within one machine or cluster. Subscriptions get small buffers, which would limit their rate over a long distance.
    Local,
    /// Directly, over any distance.
    Direct,
    /// Through the proxy, but only if a direct connection fails. This is for clients that ignored the proxy up to release 0.4: their
    /// users may have one that does not reach the server.
    DirectFirst,
    /// Through the proxy.
    Proxied,
}
