//! HTTP handling: request bodies, authentication and responses.
//!
//! Invariant: no byte of a body is buffered before the memory budget admits it, and every body has a size limit and a
//! timeout.

mod admin_key;
mod admission;
mod authenticate;
mod body;
mod handler;
mod overload;
mod request_id;
mod respond;

pub use admin_key::AdminKey;
pub use admission::BodyBudget;
pub use authenticate::Authenticator;
pub(crate) use authenticate::VerifiedToken;
pub use handler::Gateway;
pub use overload::PutAdmission;
pub(crate) use request_id::RequestId;
