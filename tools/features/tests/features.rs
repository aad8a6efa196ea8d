//! No code: `tools/setup/cargo.sh` names this target beside others, because cargo leaves out a package without a named target.
