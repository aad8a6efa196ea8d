//! Ties a value, such as a reservation of memory, to the bytes of a response.

use std::sync::Arc;

use bytes::Bytes;

/// A value that lives until the connection has sent or dropped some bytes. As an extension of a gRPC response, it covers the body.
#[derive(Clone)]
pub struct HeldUntilSent(#[expect(dead_code, reason = "it is only dropped")] Arc<dyn Send + Sync>);

struct Holding(
    Bytes,
    #[expect(dead_code, reason = "it is only dropped")] HeldUntilSent,
);

impl HeldUntilSent {
    pub fn new(value: impl Send + Sync + 'static) -> Self {
        Self(Arc::new(value))
    }

    /// The same bytes, which keep the value alive.
    pub fn with(&self, bytes: Bytes) -> Bytes {
        Bytes::from_owner(Holding(bytes, self.clone()))
    }
}

impl AsRef<[u8]> for Holding {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}
