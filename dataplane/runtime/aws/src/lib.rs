//! What the bucket and the targets of pipes need to call AWS and compatible object stores.
//!
//! * [`IdentitySource`] finds the AWS credentials of the process, and [`Renewing`] replaces them before they expire.
//! * [`AwsEndpoints`] finds the URL of a service, and [`Role`] is a role that other credentials assume.
//! * [`transfer`] sends one HTTP request with deadlines. [`Transport`] makes `object_store` use it.
//! * [`ErrorResponse`] is an error of an object store, with its status and its code.
//!
//! **Invariants:** every request ends when it stalls. No error and no `Debug` output shows a secret.

mod error_response;
mod identity;
mod region;
mod renewing;
pub mod transfer;
mod transport;

pub use error_response::{ErrorResponse, cause};
pub use identity::{AwsKeys, IdentityError, IdentitySource, Role};
pub use region::{AwsEndpoints, StreamUrls, is_aws_region};
pub use renewing::Renewing;
pub use transport::{ConvertErrors, Transport};
