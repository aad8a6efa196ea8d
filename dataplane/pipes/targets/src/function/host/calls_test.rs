use super::*;

const TIMEOUT: Duration = Duration::from_secs(30);

struct Case {
    calls: Calls,
    now: Instant,
}

impl Case {
    fn new(runtimes: Runtimes) -> Self {
        let now = Instant::now();
        let calls = Calls::new(runtimes, TIMEOUT, now);
        Self { calls, now }
    }

    fn submit(&mut self, id: &str, wait_max: Option<Duration>) -> oneshot::Receiver<Outcome> {
        let call = Call {
            id: id.to_owned(),
            function_arn: String::new(),
            event: Bytes::new(),
            wait_max,
        };
        self.calls.submit(call, self.now)
    }

    fn ask(&mut self, connection: &Connection) -> Option<String> {
        self.calls.runtime_asks(connection, self.now);
        let call = self.calls.take(Some(connection), self.now);
        call.map(|call| call.id)
    }

    fn respond(&mut self, id: &str) -> bool {
        self.calls.finish(id, response(), self.now)
    }

    /// Goes to the next deadline. Returns the time until then.
    fn wait(&mut self) -> Duration {
        let before = self.now;
        self.now = self
            .calls
            .next_deadline(NextCall::Free)
            .expect("a deadline");
        self.calls.time_out(self.now);
        self.calls.end_waits(NextCall::Free, self.now);
        self.now - before
    }
}

fn response() -> Outcome {
    Outcome::Response(Bytes::new())
}

#[test]
fn a_call_times_out_without_its_caller() {
    let mut case = Case::new(Runtimes::One);
    let runtime = Connection::default();
    let caller = case.submit("a", None);
    case.ask(&runtime);
    drop(caller);
    assert!(case.calls.probe(case.now));
    assert_eq!(case.wait(), TIMEOUT);
    assert!(!case.calls.probe(case.now));
    assert!(case.respond("a"), "a late response is accepted");
    assert!(!case.respond("unknown"));
    case.ask(&runtime);
    assert!(case.calls.probe(case.now));
}

#[test]
fn a_hanging_function_is_named_as_the_reason() {
    let mut case = Case::new(Runtimes::Many);
    let runtime = Connection::default();
    let _first = case.submit("a", None);
    case.ask(&runtime);
    let mut second = case.submit("b", None);
    assert_eq!([case.wait(), case.wait()], [TIMEOUT, RUNTIME_WAIT]);
    let reason = "the function hangs in a call that timed out after 30.00 seconds";
    let expected = Outcome::Unavailable(reason.to_owned());
    assert_eq!(second.try_recv(), Ok(expected));
}

#[test]
fn a_pod_takes_calls_again_after_a_restart_but_not_after_a_stop() {
    for has_hung in [true, false] {
        let mut case = Case::new(Runtimes::One);
        let runtime = Connection::default();
        let _caller = case.submit("a", None);
        case.ask(&runtime);
        if has_hung {
            case.wait();
            case.calls.probe(case.now);
        }
        assert_eq!(case.calls.drain(case.now), has_hung);
        case.respond("a");
        case.ask(&runtime);
        let refused = case.submit("b", None).try_recv();
        assert!(matches!(refused, Ok(Outcome::Unavailable(_))));
        let restarted = Connection::default();
        case.ask(&restarted);
        let _caller = case.submit("c", None);
        assert_eq!(case.ask(&restarted).is_some(), has_hung);
    }
}

#[test]
fn a_pod_that_is_still_probed_after_a_drain_takes_calls_again() {
    for has_ended in [false, true] {
        let mut case = Case::new(Runtimes::One);
        case.ask(&Connection::default());
        assert!(!case.calls.drain(case.now));
        if has_ended {
            case.calls.stop(case.now);
        }
        for (delay, takes_calls) in [(Duration::ZERO, false), (PROBE_AFTER_DRAIN, !has_ended)] {
            case.now += delay;
            assert!(case.calls.probe(case.now));
            let _caller = case.submit("a", None);
            assert_eq!(case.ask(&Connection::default()).is_some(), takes_calls);
        }
    }
}

#[test]
fn two_processes_work_at_the_same_time() {
    let mut case = Case::new(Runtimes::Many);
    let runtimes = [Connection::default(), Connection::default()];
    let callers = ["a", "b"].map(|id| case.submit(id, Some(Duration::ZERO)));
    case.calls.end_waits(NextCall::Free, case.now);
    let taken = runtimes.each_ref().map(|it| case.ask(it).expect("a call"));
    for (id, mut caller) in taken.iter().zip(callers) {
        assert!(case.respond(id));
        assert_eq!(caller.try_recv(), Ok(response()));
    }
}

#[test]
fn a_restarted_process_ends_the_call_of_the_one_before() {
    for runtimes in [Runtimes::One, Runtimes::Many] {
        let mut case = Case::new(runtimes);
        let mut caller = case.submit("a", None);
        case.ask(&Connection::default());
        case.ask(&Connection::default());
        assert_eq!(caller.try_recv(), Ok(Outcome::exited()));
    }
}

#[test]
fn a_closed_connection_proves_nothing_about_processes_that_reconnect() {
    let mut case = Case::new(Runtimes::Many);
    let _caller = case.submit("a", None);
    case.ask(&Connection::default());
    case.respond("a");
    let mut caller = case.submit("b", None);
    case.ask(&Connection::default());
    case.ask(&Connection::default());
    assert!(case.respond("b"));
    assert_eq!(caller.try_recv(), Ok(response()));
}

#[test]
fn a_busy_pod_returns_calls_after_their_wait_and_when_too_many_wait() {
    let mut case = Case::new(Runtimes::One);
    let runtime = Connection::default();
    let _running = case.submit("a", Some(Duration::ZERO));
    case.calls.end_waits(NextCall::Free, case.now);
    assert!(case.ask(&runtime).is_some(), "a free pod takes any call");
    let wait_max = Duration::from_millis(250);
    let mut caller = case.submit("b", Some(wait_max));
    assert_eq!(case.wait(), wait_max);
    assert_eq!(caller.try_recv(), Ok(Outcome::Busy));
    let _waiting: Vec<_> = (0..WAITING_MAX).map(|_| case.submit("c", None)).collect();
    assert_eq!(case.submit("d", None).try_recv(), Ok(Outcome::Busy));
}
