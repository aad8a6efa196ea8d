//! Decides for which namespaces to start or stop the controllers. It does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use super::observe::Installation;
use super::settings::Settings;

/// Key with the namespace of the responsible operator.
const OPERATOR_KEY: &str = "operator-namespace";

/// The namespaces whose controllers must stop or start. A namespace with changed settings is in both `stop` and `start`.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Plan {
    pub(super) start: BTreeMap<String, Settings>,
    pub(super) stop: BTreeSet<String>,
    /// Namespaces with invalid settings, with the reason. They stay as they are.
    pub(super) refused: BTreeMap<String, String>,
}

/// Plans for the operator in the namespace `own`, which already runs `running`. The plan never includes `own`: the
/// process manages it with its own flags.
pub(super) fn plan(
    own: &str,
    installations: &BTreeMap<String, Installation>,
    running: &BTreeMap<String, Settings>,
) -> Plan {
    let mut plan = Plan::default();
    let is_ours = |namespace: &str, installation: &Installation| {
        let operator = installation.data.get(OPERATOR_KEY);
        namespace != own && operator.is_some_and(|operator| operator == own)
    };
    for (namespace, installation) in installations {
        if !is_ours(namespace, installation) {
            continue;
        }
        let mut data = installation.data.clone();
        data.remove(OPERATOR_KEY);
        match Settings::from_config_map(&data) {
            // An invalid setting does not stop running controllers.
            Err(refusal) => {
                plan.refused.insert(namespace.clone(), refusal);
            }
            Ok(settings) if running.get(namespace) == Some(&settings) => {}
            Ok(settings) => {
                if running.contains_key(namespace) {
                    plan.stop.insert(namespace.clone());
                }
                plan.start.insert(namespace.clone(), settings);
            }
        }
    }

    let is_managed = |namespace: &str| {
        let installation = installations.get(namespace);
        installation.is_some_and(|installation| is_ours(namespace, installation))
    };
    let released = running.keys().filter(|namespace| !is_managed(namespace));
    plan.stop.extend(released.cloned());
    plan
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::ObjectReference;

    use super::*;

    const OWN: &str = "anabranch-system";

    fn installation(operator: &str, account: &str) -> Installation {
        let data = [
            (OPERATOR_KEY, operator),
            ("shard-image", "localhost/anabranch:1"),
            ("account-id", account),
        ];
        let data = data.map(|(key, value)| (key.to_owned(), value.to_owned()));
        Installation {
            data: BTreeMap::from(data),
            object: ObjectReference::default(),
        }
    }

    fn settings(account: &str) -> Settings {
        let mut data = installation(OWN, account).data;
        data.remove(OPERATOR_KEY);
        Settings::from_config_map(&data).expect("settings")
    }

    fn all<T: Clone>(of: &[(&str, T)]) -> BTreeMap<String, T> {
        let of = of.iter();
        of.map(|(name, it)| ((*name).to_owned(), it.clone()))
            .collect()
    }

    const ONE: &str = "111111111111";
    const TWO: &str = "222222222222";

    #[test]
    fn only_installations_that_name_this_operator_start() {
        let installations = all(&[
            ("orders", installation(OWN, ONE)),
            ("own-operator", installation("own-operator", ONE)),
            ("other-operator", installation("elsewhere", ONE)),
            (
                "no-operator",
                Installation {
                    data: BTreeMap::new(),
                    ..installation("", ONE)
                },
            ),
            (OWN, installation(OWN, ONE)),
        ]);
        let plan = plan(OWN, &installations, &BTreeMap::new());
        assert_eq!(plan.start, all(&[("orders", settings(ONE))]));
        assert!(plan.stop.is_empty() && plan.refused.is_empty());
    }

    #[test]
    fn a_second_plan_is_empty() {
        let installations = all(&[("a", installation(OWN, ONE)), ("b", installation(OWN, TWO))]);
        let first = plan(OWN, &installations, &BTreeMap::new());
        assert_eq!(plan(OWN, &installations, &first.start), Plan::default());
    }

    #[test]
    fn changed_settings_restart_only_their_namespace() {
        let installations = all(&[("a", installation(OWN, TWO)), ("b", installation(OWN, ONE))]);
        let running = all(&[("a", settings(ONE)), ("b", settings(ONE))]);
        let plan = plan(OWN, &installations, &running);
        assert_eq!(plan.start, all(&[("a", settings(TWO))]));
        assert_eq!(plan.stop, BTreeSet::from(["a".to_owned()]));
    }

    #[test]
    fn a_deleted_or_reassigned_installation_stops() {
        let installations = all(&[("b", installation("b", ONE)), ("c", installation(OWN, ONE))]);
        let running = all(&[
            ("a", settings(ONE)),
            ("b", settings(ONE)),
            ("c", settings(ONE)),
        ]);
        let plan = plan(OWN, &installations, &running);
        assert_eq!(plan.stop, BTreeSet::from(["a".to_owned(), "b".to_owned()]));
        assert!(plan.start.is_empty());
    }

    #[test]
    fn invalid_settings_are_refused_and_do_not_stop_a_namespace() {
        let installations = all(&[
            ("a", installation(OWN, "twelve")),
            ("b", installation(OWN, "12")),
        ]);
        let plan = plan(OWN, &installations, &all(&[("a", settings(ONE))]));
        assert!(plan.start.is_empty() && plan.stop.is_empty());
        assert_eq!(plan.refused.keys().collect::<Vec<_>>(), ["a", "b"]);
        assert!(plan.refused["a"].contains("account-id"));
    }
}
