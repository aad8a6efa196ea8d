//! Finds the other namespaces that this operator manages, and starts and stops their controllers.
//!
//! The chart creates one `ConfigMap` with a fixed name in each namespace that it is installed in. The `ConfigMap` names
//! the namespace of the responsible operator, so no namespace has two operators. It also has the settings of the
//! installation ([`Settings`]).
//!
//! ```text
//!  ConfigMaps ─ observe ─► Installations ─ plan (pure) ─► start, stop ─ reconcile ─► one ManagedNamespace each
//! ```

mod certificates;
mod issuer;
mod managed_namespace;
mod observe;
mod plan;
mod reconcile;
mod refusal;
mod settings;
pub(crate) mod start_failure;

pub(crate) use certificates::from_secret as certificates_from_secret;
pub(crate) use observe::CONFIG_MAP_NAME;
pub use reconcile::{InstallationMetrics, run};
pub use settings::Settings;
