//! What a pipe that upserts knows about the other sites of a failover.
//!
//! A site that was lost or cut off may still have a backlog when it returns. If the other site has taken the pipe meanwhile, that
//! backlog is older than the rows. So it waits until this site knows whether it stands by.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anabranch_pipe_api::failover::{
    CarriedPositions, LocalTime, PIPE_ROLES, Role, SOURCE_CONSUMERS,
};
use anabranch_pipes_records::UserRecord;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use super::Run;
use crate::state::pipe_state::PipeState;
use crate::status::report::Cause;
use crate::tasks::Stop;

/// How long the shards of a run rely on the entries that one of them has read.
const KNOWN_FOR: Duration = Duration::from_secs(1);
/// A record that has waited this much longer than its batch window counts as a backlog. No failover is faster.
const BACKLOG_AGE_MIN: Duration = Duration::from_secs(30);
const MAY_BE_TAKEN: &str = "the other site may have taken the pipe, and this backlog could overwrite its rows: \
     repair the mirror, or run `anabranch failover` here if that site is lost";

#[derive(Debug)]
pub(crate) struct OtherSites {
    state: PipeState,
    pipe: String,
    last: Mutex<Option<Arc<Known>>>,
}

#[derive(Debug)]
pub(crate) struct Known {
    read_at: Instant,
    /// What each mirror of this site has carried, by its name.
    pub(crate) sources: BTreeMap<String, CarriedPositions>,
    /// That of the pipe at this site.
    pub(crate) role: Option<Role>,
}

impl OtherSites {
    pub(crate) fn new(state: PipeState, pipe: &str) -> Self {
        Self {
            state,
            pipe: pipe.to_owned(),
            last: Mutex::default(),
        }
    }

    pub(crate) async fn known(&self) -> Result<Arc<Known>, Stop> {
        let mut last = self.last.lock().await;
        if let Some(known) = last.as_ref().filter(|it| it.read_at.elapsed() < KNOWN_FOR) {
            return Ok(Arc::clone(known));
        }
        let role = format!("{PIPE_ROLES}{}", self.pipe);
        let prefixes = vec![SOURCE_CONSUMERS.to_owned(), role.clone()];
        let entries = self.state.store.list(prefixes).await?;
        let mirrors = entries
            .keys()
            .filter_map(|key| key.strip_prefix(SOURCE_CONSUMERS));
        let carried = |mirror: &str| {
            Some((
                mirror.to_owned(),
                CarriedPositions::stored(&entries, mirror)?,
            ))
        };
        let known = Known {
            read_at: Instant::now(),
            sources: mirrors.filter_map(carried).collect(),
            role: Role::stored(&entries, &role),
        };
        Ok(Arc::clone(last.insert(Arc::new(known))))
    }
}

impl Run {
    /// Returns when `records` can be sent without overwriting the rows of another site.
    pub(crate) async fn wait_for_other_site(&self, records: &[UserRecord]) -> Result<(), Stop> {
        let is_backlog = |first| self.age(first) > self.pipe().batch.window + BACKLOG_AGE_MIN;
        let (Some(sites), true) = (&self.other_sites, records.first().is_some_and(is_backlog))
        else {
            return Ok(());
        };
        let place = self.report.new_place();
        loop {
            let known = sites.known().await?;
            let now = LocalTime(self.services.server_now());
            let mut sources = known.sources.values();
            if !sources.any(|source| source.may_have_taken(&sites.pipe, known.role, now)) {
                self.report.clear(place);
                return Ok(());
            }
            self.report.trouble(place, Cause::Stream, MAY_BE_TAKEN);
            self.tasks.unless_stopped(sleep(KNOWN_FOR)).await?;
        }
    }
}
