//! What the bucket and the targets of pipes share: the AWS identity of the process, and HTTP for `object_store`.

mod identity;
mod region;
mod renewing;
mod transport;

pub use identity::{AwsKeys, IdentityError, IdentitySource};
pub use region::{aws_endpoint, is_aws_region};
pub use renewing::Renewing;
pub use transport::{Refusal, Refusals, Transport};

/// The start of a response, for a message.
fn shorten(body: &[u8]) -> String {
    String::from_utf8_lossy(body).chars().take(500).collect()
}
