//! Connects the engine to a real server and real targets.

pub(crate) mod outputs;
pub(crate) mod services;
