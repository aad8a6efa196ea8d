//! `anabranch-operator apply-crds`: installs or updates the custom resource definitions of this release.
//!
//! Helm installs definitions once and never upgrades them. **Invariant:** a definition from a newer release is not
//! changed. Otherwise a rollback, or two versions side by side, would drop fields of stored objects.

use anabranch_crds::definitions;
use anabranch_crds::labels::VERSION;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::ResourceExt as _;
use kube::api::{Patch, PatchParams};
use tracing::info;

const FIELD_MANAGER: &str = "anabranch-crds";

/// Applies every definition, except those from a newer release.
pub async fn apply(client: kube::Client) -> Result<(), kube::Error> {
    let api: kube::Api<CustomResourceDefinition> = kube::Api::all(client);
    let version = env!("CARGO_PKG_VERSION");
    for definition in definitions::all() {
        let name = definition.name_any();
        let installed = api.get_opt(&name).await?;
        let installed_version = installed
            .as_ref()
            .and_then(|installed| installed.annotations().get(VERSION));
        if installed_version.is_some_and(|installed_version| is_newer(installed_version, version)) {
            info!(
                name,
                installed_version, version, "definition not changed: it is from a newer release"
            );
            continue;
        }
        let params = PatchParams::apply(FIELD_MANAGER).force();
        api.patch(&name, &params, &Patch::Apply(&definition))
            .await?;
        info!(name, version, "applied definition");
    }
    Ok(())
}

/// Whether the release `one` is later than `other`. False if either is not a version.
fn is_newer(one: &str, other: &str) -> bool {
    fn numbers(text: &str) -> Option<Vec<u64>> {
        let release = text.split(['-', '+']).next()?;
        release.split('.').map(|part| part.parse().ok()).collect()
    }
    match (numbers(one), numbers(other)) {
        (Some(one), Some(other)) => one > other,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::is_newer;

    #[test]
    fn releases_are_compared_by_their_numbers() {
        for (one, other, newer) in [
            ("0.2.0", "0.1.9", true),
            ("0.10.0", "0.9.0", true),
            ("0.1.0", "0.1.0", false),
            ("0.1.0", "0.2.0", false),
            ("1.0.0-rc.1", "0.9.0", true),
            ("someone's", "0.1.0", false),
        ] {
            assert_eq!(is_newer(one, other), newer, "{one} {other}");
        }
    }
}
