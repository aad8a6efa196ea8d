//! What users see of a pipe.

pub(crate) mod report;
