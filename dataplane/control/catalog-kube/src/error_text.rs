//! Formats an error for a status condition or a log line.

use std::error::Error;
use std::iter::successors;

/// [`anabranch_domain::with_causes`] for errors of the Kubernetes client.
pub fn with_causes(error: &(dyn Error + 'static)) -> String {
    // These repeat their source, and `Api` adds a debug dump of it.
    let is_wrapper = |cause: &(dyn Error + 'static)| {
        matches!(
            cause.downcast_ref(),
            Some(kube::Error::Api(_) | kube::Error::Service(_))
        )
    };
    let causes = successors(Some(error), |it| (*it).source());
    anabranch_domain::join_causes(causes.filter(|it| !is_wrapper(*it)))
}

#[cfg(test)]
mod tests {
    use kube::core::Status;

    use super::*;

    #[test]
    fn a_rejection_is_named_once() {
        let error = kube::Error::Api(Status::failure("too much memory", "Invalid").boxed());
        assert_eq!(with_causes(&error), "too much memory: Invalid");
    }
}
