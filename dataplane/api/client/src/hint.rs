//! Hints that follow an error message: what the user can do, by error type.

use std::io;

use anabranch_wire::ErrorKind;
use rustls::CertificateError;

/// Hint for an endpoint that accepts no connection.
pub(crate) fn for_no_connection(endpoint: &str, reason: &io::Error) -> String {
    let certificate_error = match reason
        .get_ref()
        .and_then(|inner| inner.downcast_ref::<rustls::Error>())
    {
        Some(rustls::Error::InvalidCertificate(error)) => Some(error),
        _ => None,
    };
    if matches!(
        certificate_error,
        Some(CertificateError::NotValidForNameContext { .. })
    ) {
        return "use a host name from the certificate's subjectAltName. Its common name does not count: `openssl req` needs \
                `-addext subjectAltName=DNS:HOST`"
            .to_owned();
    }
    if certificate_error.is_some() {
        return "the server's certificate must be within its validity period, and it or its authority must be in the file \
                that --ca-cert names"
            .to_owned();
    }
    format!(
        "check that a server runs at {endpoint}. `anabranch standalone --allow-anonymous` starts one; set --endpoint-url \
         or ANABRANCH_ENDPOINT to use another endpoint"
    )
}

/// Hint for an error that several causes share, which only the server's `message` tells apart. A cause that is not known here gets
/// no hint, because that of another cause would mislead.
fn for_cause(kind: ErrorKind, message: &str) -> Option<&'static str> {
    let causes: &[(&str, &'static str)] = match kind {
        ErrorKind::ResourceNotFoundException => &[
            (
                "has no leases",
                "`anabranch consumers` lists all consumers. With --stream and --create, a reset creates the leases",
            ),
            (
                "Consumer ",
                "the consumer was deregistered, or the server was restored from an earlier backup: register it again. `anabranch \
                 tail --fan-out` does so at its start",
            ),
            (
                "Queue ",
                "`anabranch queue list` lists all queues with their status",
            ),
            ("Channel ", "`anabranch channels` lists all channels"),
            (
                " in stream ",
                "`anabranch shards STREAM` lists the shards of the stream",
            ),
            (
                "Stream ",
                "`anabranch streams` lists all streams. Check that --region is the region of the stream",
            ),
        ],
        ErrorKind::ResourceInUseException => &[
            (
                "EnforceConsumerDeletion",
                "`anabranch consumers STREAM` lists the consumers, and `anabranch streams delete STREAM --with-consumers` deletes \
                 them with the stream",
            ),
            (
                "has queues",
                "`anabranch queue list STREAM` lists the queues of the stream, and `anabranch queue delete` deletes one",
            ),
            (
                "already exists",
                "choose another name, or delete the existing one first",
            ),
            (
                "Another active subscription",
                "another program reads with this consumer: give --fan-out a name of its own",
            ),
            (
                "not ACTIVE",
                "wait until the stream is ACTIVE: `anabranch streams describe STREAM` shows its status",
            ),
        ],
        // A full disk and an overloaded server have the same error type, and more shards help neither.
        ErrorKind::ProvisionedThroughputExceededException => &[
            (
                "Rate exceeded for shard",
                "a shard is at its write limit: write more slowly, or use more partition keys. Without autoscaling, add shards with \
                 `anabranch reshard STREAM --to N`",
            ),
            (
                "Rate exceeded for Shard",
                "the consumers of a shard share its read limit: poll less often, or use enhanced fan-out",
            ),
        ],
        ErrorKind::ValidationException => &[(
            "is in On-Demand mode",
            "the service chooses the number of shards: `anabranch streams update STREAM --provisioned` lets you choose it",
        )],
        _ => &[],
    };
    let found = causes.iter().find(|(words, _)| message.contains(*words));
    found.map(|(_, hint)| *hint)
}

/// Hint for an AWS error type with the server's `message`.
pub(crate) fn for_error(kind: ErrorKind, message: &str) -> Option<&'static str> {
    Some(match kind {
        ErrorKind::LimitExceededException => {
            "retry later, or raise the limit on the server (`anabranch standalone --help`, section on limits)"
        }
        ErrorKind::ExpiredIteratorException => {
            "a shard iterator is valid for five minutes: request a new one"
        }
        ErrorKind::UnrecognizedClientException | ErrorKind::InvalidClientTokenId => {
            "the server does not know this access key: check AWS_ACCESS_KEY_ID or AWS_PROFILE"
        }
        ErrorKind::InvalidSignatureException | ErrorKind::SignatureDoesNotMatch
            if message.contains("expired") || message.contains("not yet") =>
        {
            "the clocks of this machine and the server differ too much: synchronize them"
        }
        ErrorKind::InvalidSignatureException | ErrorKind::SignatureDoesNotMatch => {
            "the secret key or the region does not match the server: check AWS_SECRET_ACCESS_KEY and --region"
        }
        ErrorKind::MissingAuthenticationTokenException
        | ErrorKind::IncompleteSignatureException => {
            "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
        }
        ErrorKind::AccessDeniedException => {
            "this access key lacks the permission: the server's administrator can grant it in the credentials file"
        }
        ErrorKind::UnknownOperationException => "this server does not support the operation",
        ErrorKind::InternalFailure => "see the server's log for the cause",
        _ => return for_cause(kind, message),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_error_type_has_a_hint_for_each_cause() {
        let exists = for_error(
            ErrorKind::ResourceInUseException,
            "Stream s under account 0 already exists.",
        );
        let busy = for_error(
            ErrorKind::ResourceInUseException,
            "Stream s under account 0 not ACTIVE, instead in state UPDATING",
        );
        assert_ne!(exists, busy);
    }

    #[test]
    fn a_hint_names_the_command_that_helps_or_is_left_out() {
        let missing = ErrorKind::ResourceNotFoundException;
        let in_use = ErrorKind::ResourceInUseException;
        let throttled = ErrorKind::ProvisionedThroughputExceededException;
        for (kind, message, command) in [
            (
                missing,
                "Stream s under account 0 not found.",
                "anabranch streams",
            ),
            (
                missing,
                "Shard x in stream s under account 0 does not exist",
                "anabranch shards",
            ),
            (missing, "Consumer c has no leases.", "anabranch consumers"),
            (
                throttled,
                "Rate exceeded for shard x in stream s",
                "reshard",
            ),
            (throttled, "Rate exceeded for Shard - 0/s/x", "fan-out"),
            (
                in_use,
                "To delete s anyway, set the EnforceConsumerDeletion parameter",
                "--with-consumers",
            ),
            (
                ErrorKind::ValidationException,
                "Stream s under account 0 is in On-Demand mode.",
                "--provisioned",
            ),
        ] {
            let hint = for_error(kind, message).expect(message);
            assert!(hint.contains(command), "{message}: {hint}");
        }
        assert_eq!(for_error(missing, "Pipe p does not exist."), None);
        assert_eq!(
            for_error(throttled, "Rate exceeded: the server is overloaded."),
            None
        );
        assert_eq!(
            for_error(in_use, "Consumer c is not in ACTIVE status."),
            None
        );
    }
}
