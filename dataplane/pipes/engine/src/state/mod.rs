//! The entries that pipes store on their server, and the calls that read and write them.

pub(crate) mod discarded_range;
pub(crate) mod pipe_state;
pub(crate) mod replay_history;
pub(crate) mod stored;
