//! Recognises the errors with which a quota or an admission policy denies a write.

/// Only the message tells these apart from a missing permission or an invalid object, because they have the same codes
/// and reasons.
const PHRASES: [&str; 4] = [
    "exceeded quota: ",
    "status unknown for quota: ",
    // A `ValidatingAdmissionPolicy`.
    "' denied request: ",
    // A webhook, such as that of Kyverno or Gatekeeper.
    "\" denied the request",
];

/// The message of the quota or the policy, if one has caused `error`.
pub(crate) fn denial(error: &kube::Error) -> Option<String> {
    let kube::Error::Api(status) = error else {
        return None;
    };
    let is_denial = PHRASES.iter().any(|phrase| status.message.contains(phrase));
    is_denial.then(|| status.message.clone())
}

#[cfg(test)]
mod tests {
    use kube::core::Status;

    use super::*;

    #[test]
    fn a_missing_permission_or_a_broken_webhook_is_no_denial() {
        for (message, is_denial) in [
            (r#"queues "q" is forbidden: exceeded quota: team"#, true),
            (
                "ValidatingAdmissionPolicy 'p' with binding 'b' denied request: no",
                true,
            ),
            (r#"admission webhook "w" denied the request: no"#, true),
            (r#"queues is forbidden: User "u" cannot create"#, false),
            (r#"failed calling webhook "w": timeout"#, false),
        ] {
            let error = kube::Error::Api(Status::failure(message, "Forbidden").boxed());
            assert_eq!(denial(&error).as_deref(), is_denial.then_some(message));
        }
    }
}
