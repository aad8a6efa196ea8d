//! The billing commitment of the account, stored in a `ConfigMap`. It does no I/O.

use anabranch_domain::catalog::{Account, BillingCommitment};
use serde_json::{Value, json};
use tracing::warn;

use crate::objects::Objects;

pub(crate) const OBJECT: &str = "anabranch-account";
const FIELD: &str = "billingCommitment";

/// Returns `account` with the stored settings.
pub(crate) fn of(objects: &Objects, account: &Account) -> Account {
    let stored = objects.account.get(OBJECT).and_then(|it| it.data.as_ref());
    let text = stored.and_then(|data| data.get(FIELD));
    let read = text.map(|text| serde_json::from_str::<BillingCommitment>(text));
    let commitment = match read {
        None => BillingCommitment::default(),
        Some(Ok(commitment)) => commitment,
        Some(Err(failure)) => {
            warn!(%failure, object = OBJECT, "invalid account settings, using the previous ones");
            account.billing_commitment
        }
    };
    Account {
        billing_commitment: commitment,
        ..account.clone()
    }
}

/// The part of the `ConfigMap` that stores the settings of `account`.
pub(crate) fn data(account: &Account) -> Value {
    let text = serde_json::to_string(&account.billing_commitment);
    json!({ "data": { FIELD: text.unwrap_or_default() } })
}

#[cfg(test)]
mod tests {
    use anabranch_domain::Timestamp;
    use k8s_openapi::api::core::v1::ConfigMap;

    use super::*;
    use crate::objects::{Change, Event};

    #[test]
    fn a_stored_commitment_is_read_and_an_invalid_one_is_ignored() {
        let plain = Account::new(
            "000000000000".parse().expect("a valid account ID"),
            "us-east-1".parse().expect("a valid region"),
        );
        let committed = Account {
            billing_commitment: BillingCommitment::default().enable(Timestamp::from_secs(7)),
            ..plain.clone()
        };
        let mut objects = Objects::default();
        assert_eq!(of(&objects, &committed), plain, "nothing is stored");
        let mut store = |data: Value, version: &str| {
            let mut object: ConfigMap = serde_json::from_value(data).expect("a ConfigMap");
            object.metadata.name = Some(OBJECT.to_owned());
            object.metadata.resource_version = Some(version.to_owned());
            objects.apply(Event::Account(Change::Applied(Box::new(object))));
            objects.clone()
        };
        assert_eq!(of(&store(data(&committed), "1"), &plain), committed);
        let invalid = store(json!({ "data": { FIELD: "{" } }), "2");
        assert_eq!(of(&invalid, &committed), committed);
    }
}
