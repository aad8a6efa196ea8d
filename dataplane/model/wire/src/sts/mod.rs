//! `AssumeRoleWithWebIdentity` of STS: its request, its response, and the token that it takes.
//! <https://docs.aws.amazon.com/STS/latest/APIReference/API_AssumeRoleWithWebIdentity.html>

mod request;
mod web_identity_token;

pub use request::{AssumeRoleInput, AssumeRoleOutput};
pub use web_identity_token::{InvalidKeySet, InvalidToken, KeySet};
