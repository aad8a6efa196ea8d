//! Declares the permissions that an API call requires, and whether the audit log records the call.

use super::Target;

/// The required permissions and the audit setting of one API call.
pub(crate) struct Declaration<'a> {
    /// The name in the audit log, such as `kinesis:DeleteStream`.
    pub(super) operation: &'static str,
    pub(super) needs: Vec<Need<'a>>,
    pub(super) audit: Audit,
}

#[allow(
    clippy::large_enum_variant,
    reason = "nearly every need is a permission"
)]
pub(super) enum Need<'a> {
    Permission {
        action: &'static str,
        target: Target<'a>,
    },
    /// No rule and no policy replaces the admin key of a single server.
    AdminKey,
}

/// Whether the audit log records a call. The bytes describe the request, and exclude secrets and record data.
pub(crate) enum Audit {
    /// The call changes nothing, or only puts or consumes records or sends metrics.
    Never,
    Always(Vec<u8>),
    /// A change that workers repeat every few seconds, such as a checkpoint. Its repetitions share a line.
    Routine(Vec<u8>),
}

impl<'a> Declaration<'a> {
    /// A call that needs `action` on `target`.
    pub(crate) fn new(
        operation: &'static str,
        audit: Audit,
        action: &'static str,
        target: Target<'a>,
    ) -> Self {
        Self::for_every_caller(operation, audit).and(action, target)
    }

    /// A call that needs no permission, because its output has only what the caller may see.
    pub(crate) fn for_every_caller(operation: &'static str, audit: Audit) -> Self {
        Self {
            operation,
            needs: Vec::new(),
            audit,
        }
    }

    pub(crate) fn for_admin_key(operation: &'static str, audit: Audit) -> Self {
        Self {
            operation,
            needs: vec![Need::AdminKey],
            audit,
        }
    }

    /// Adds a permission that the call needs too.
    #[must_use]
    pub(crate) fn and(mut self, action: &'static str, target: Target<'a>) -> Self {
        // The default would reserve four, and most calls need one.
        self.needs.reserve_exact(1);
        self.needs.push(Need::Permission { action, target });
        self
    }

    /// The ARNs of the targets, with spaces between them.
    pub(super) fn resources(&self) -> String {
        let mut arns = Vec::new();
        for need in &self.needs {
            if let Need::Permission { target, .. } = need {
                arns.push(target.resource.to_string());
            }
        }
        arns.dedup();
        arns.join(" ")
    }
}
