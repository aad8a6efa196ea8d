//! What pipes use of the process that runs them.

use std::sync::Arc;

use anabranch_client::Kinesis;

use crate::connection::Connections;

/// What all pipes of a worker share.
pub struct Environment {
    /// The server with the streams and the state of the pipes.
    pub kinesis: Arc<Kinesis>,
    /// The client that calls functions.
    pub http: reqwest::Client,
    pub connections: Connections,
    /// The default of `to.stream.create`. It is false if the author of a pipe may have fewer permissions than the process.
    pub creates_targets: bool,
    /// The memory that the process may use, in bytes.
    pub memory_limit: usize,
    /// Returns the URL of a pipe's function, without a path.
    pub function_url: Box<dyn Fn(&str) -> String + Send + Sync>,
}

impl std::fmt::Debug for Environment {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Environment").finish_non_exhaustive()
    }
}

/// The HTTP client for functions. They run on this machine or in this cluster, which a proxy may not reach.
pub fn http_client() -> anyhow::Result<reqwest::Client> {
    // Fails if another component has installed it already, which is fine.
    let _ = rustls::crypto::ring::default_provider().install_default();
    let client = reqwest::Client::builder()
        .no_proxy()
        .connect_timeout(std::time::Duration::from_secs(5))
        .redirect(crate::connection::redirect_policy())
        .user_agent("anabranch");
    Ok(client.build()?)
}
