//! Adds the pipes of a single server's catalog to those that workers report. Pure.

use std::collections::BTreeMap;
use std::time::Duration;

use anabranch_catalog::pipes::PipeObject;
use anabranch_pipe_api::pipe_state::{PipePhase, STARTING, single_line};

use crate::shapes::{Level, Mirror, Pipe};

/// A pipe is in the list from the moment that it is applied, and also if it cannot start.
pub fn with_pipe_objects(reported: Vec<Pipe>, objects: &[PipeObject]) -> Vec<Pipe> {
    let reported = reported.into_iter().map(|it| (it.pipe_name.clone(), it));
    let mut pipes: BTreeMap<String, Pipe> = reported.collect();
    for object in objects {
        let desired = object.desired.as_ref();
        let source = desired.ok().and_then(|it| it.source.as_ref());
        let pipe = pipes.entry(object.name.clone()).or_insert_with(|| Pipe {
            pipe_name: object.name.clone(),
            stream_name: desired.map_or("", |it| it.local_stream()).to_owned(),
            target: desired.map_or("", |it| it.target.name()).to_owned(),
            level: Level::Warning,
            state: STARTING.to_owned(),
            phase: None,
            error: None,
            error_since: None,
            batch_due_in_seconds: None,
            is_paused: false,
            is_standby: false,
            role: None,
            has_lost_worker: false,
            lag: None,
            records_per_second: None,
            last_error: None,
            blocked: None,
            waiting_at: None,
            unmapped: None,
            target_detail: None,
            counts: None,
            uncounted_rejections: 0,
            dead_letters: None,
            mirror: source.map(|source| Mirror {
                source: source.arn.clone(),
                ..Mirror::default()
            }),
            has_only_rejections: false,
            batch_window: Duration::ZERO,
        });
        if let Some(problem) = desired.err().or(object.status.state.as_ref()) {
            pipe.level = Level::Error;
            pipe.state = single_line(problem);
            pipe.phase = Some(PipePhase::NotRunning);
            pipe.error = Some(pipe.state.clone());
            pipe.error_since = None;
            pipe.has_only_rejections = false;
        }
    }
    pipes.into_values().collect()
}
