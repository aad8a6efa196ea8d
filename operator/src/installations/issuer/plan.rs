//! Computes the next content of the Secret that holds the certificate for TLS between pods.
//!
//! Each certificate has a CA of its own, whose key is never stored. A renewal takes three steps, because pods see a change
//! of the Secret at different times: trust the next CA, use the next certificate, and stop trusting the old CA.
//! **Invariant:** the certificate of each step is trusted in the step before and in the step after it.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

/// How long a certificate is valid.
pub(super) const LIFETIME: SignedDuration = SignedDuration::from_hours(365 * 24);
/// A renewal starts this long before the end.
const RENEW_BEFORE: SignedDuration = SignedDuration::from_hours(120 * 24);

/// A certificate with its key and its CA, in PEM.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Identity {
    pub(super) authority: String,
    pub(super) certificate: String,
    pub(super) key: String,
    pub(super) expires_seconds: i64,
}

/// The entry `state.json` of the Secret. The other entries follow from it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct State {
    current: Identity,
    /// The next certificate, which is set after the first step of a renewal.
    next: Option<Identity>,
    /// The CA of the previous certificate, which is set after the second step.
    previous_authority: Option<String>,
    /// The Unix time of the last step.
    changed_seconds: i64,
}

/// What the next state depends on, besides the current one.
pub(super) struct Circumstances {
    pub(super) now: Timestamp,
    /// Time between two steps.
    pub(super) step_seconds: i64,
    pub(super) is_renewal_requested: bool,
}

impl State {
    /// The state after `state`. It calls `issue` only if it needs a new certificate.
    pub(super) fn after<E>(
        state: Option<Self>,
        circumstances: &Circumstances,
        issue: impl FnOnce() -> Result<Identity, E>,
    ) -> Result<Self, E> {
        let now = circumstances.now.as_second();
        let changed = |current, next, previous_authority| Self {
            current,
            next,
            previous_authority,
            changed_seconds: now,
        };

        // Nobody accepts an expired certificate, so there is nothing to keep working.
        let Some(state) = state.filter(|state| now < state.current.expires_seconds) else {
            return Ok(changed(issue()?, None, None));
        };
        if state.is_renewing() {
            if now.saturating_sub(state.changed_seconds) < circumstances.step_seconds {
                return Ok(state);
            }
            return Ok(match state.next {
                Some(next) => changed(next, None, Some(state.current.authority)),
                None => changed(state.current, None, None),
            });
        }

        let is_due = state.current.expires_seconds - now <= RENEW_BEFORE.as_secs();
        if is_due || circumstances.is_renewal_requested {
            return Ok(changed(state.current, Some(issue()?), None));
        }
        Ok(state)
    }

    pub(super) fn is_renewing(&self) -> bool {
        self.next.is_some() || self.previous_authority.is_some()
    }

    /// The files that processes read.
    pub(super) fn files(&self) -> BTreeMap<&'static str, String> {
        let next = self.next.as_ref().map(|next| &next.authority);
        let authorities = [
            Some(&self.current.authority),
            next,
            self.previous_authority.as_ref(),
        ];
        BTreeMap::from([
            (
                "ca.crt",
                authorities
                    .into_iter()
                    .flatten()
                    .map(String::as_str)
                    .collect(),
            ),
            ("tls.crt", self.current.certificate.clone()),
            ("tls.key", self.current.key.clone()),
        ])
    }
}

#[cfg(test)]
mod tests {
    use anabranch_net::{InternalTls, InternalTlsMode, InternalTlsOptions};

    use super::super::issue;
    use super::*;

    const NAME: &str = "shard.anabranch";
    const DAY: i64 = 86_400;

    /// The certificates are valid today, whatever the time in the `Circumstances`.
    fn after(state: Option<&State>, seconds: i64, is_renewal_requested: bool) -> State {
        let circumstances = Circumstances {
            now: Timestamp::from_second(seconds).expect("a time"),
            step_seconds: 600,
            is_renewal_requested,
        };
        let new = || {
            let expires_seconds = seconds + LIFETIME.as_secs();
            issue(NAME, Timestamp::now()).map(|it| Identity {
                expires_seconds,
                ..it
            })
        };
        State::after(state.cloned(), &circumstances, new).expect("issued")
    }

    /// `InternalTls::open` verifies the certificate as a server's and as a client's.
    fn trusts(verifier: &State, peer: &State) -> bool {
        let directory = tempfile::tempdir().expect("a directory");
        let mut files = peer.files();
        files.insert("ca.crt", verifier.files()["ca.crt"].clone());
        for (name, content) in files {
            std::fs::write(directory.path().join(name), content).expect("written");
        }
        let options = InternalTlsOptions {
            directory: directory.path().to_owned(),
            mode: InternalTlsMode::Strict,
            name: NAME.try_into().expect("a name"),
        };
        InternalTls::open(&options).is_ok()
    }

    #[test]
    fn pods_one_step_apart_trust_each_other_throughout_a_renewal() {
        let first = after(None, 0, false);
        assert!(after(Some(&first), 244 * DAY, false) == first);
        let mut state = first.clone();
        for step in 0..3 {
            let now = 245 * DAY + step * 600;
            let next = after(Some(&state), now, false);
            assert!(
                next != state && next.is_renewing() == (step < 2),
                "step {step}"
            );
            assert!(
                trusts(&next, &state) && trusts(&state, &next),
                "step {step}"
            );
            assert!(after(Some(&next), now + 599, false) == next, "step {step}");
            state = next;
        }
        assert!(!trusts(&state, &first), "the old CA is gone");
    }

    #[test]
    fn a_request_starts_a_renewal_and_does_not_disturb_one() {
        let started = after(Some(&after(None, 0, false)), 1, true);
        assert!(started.is_renewing());
        assert!(after(Some(&started), 2, true) == started);
    }

    /// This value is in Secrets: it never changes.
    #[test]
    fn the_stored_form_is_stable() {
        let identity = r#"{"authority":"a","certificate":"c","key":"k","expiresSeconds":2}"#;
        let golden = format!(
            r#"{{"current":{identity},"next":{identity},"previousAuthority":"p","changedSeconds":1}}"#
        );
        let state: State = serde_json::from_str(&golden).expect("a state");
        assert_eq!(state.files()["ca.crt"], "aap");
        assert_eq!(serde_json::to_string(&state).expect("JSON"), golden);
    }

    #[test]
    fn an_expired_certificate_is_replaced_at_once() {
        let first = after(None, 0, false);
        let replaced = after(Some(&first), 365 * DAY, false);
        assert!(!replaced.is_renewing() && !trusts(&replaced, &first));
    }
}
