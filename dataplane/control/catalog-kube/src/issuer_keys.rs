//! Reads the public keys with which the cluster signs the tokens of service accounts.
//!
//! Every service account may read them (`system:service-account-issuer-discovery`). A `TokenReview` would need a
//! `ClusterRole`, and a running API server for each token.

use kube::core::Request;
use kube::core::params::GetParams;

/// The JSON Web Key Set of the cluster.
pub async fn issuer_keys(client: &kube::Client) -> Result<String, kube::Error> {
    let request = Request::new("/openid/v1")
        .get("jwks", &GetParams::default())
        .map_err(kube::Error::BuildRequest)?;
    client.request_text(request).await
}
