//! Lets a handler end its response while the client takes no bytes. hyper does not poll the body then, so the body cannot fail.

use tokio_util::sync::CancellationToken;

tokio::task_local! {
    static CURRENT: Hangup;
}

/// Ends a response or its connection.
#[derive(Clone, Debug, Default)]
pub struct Hangup {
    response: CancellationToken,
    connection: CancellationToken,
}

impl Hangup {
    /// That of the request that this task handles. Outside of a listener, it ends nothing.
    pub fn current() -> Self {
        CURRENT.try_with(Self::clone).unwrap_or_default()
    }

    /// The first call resets the HTTP/2 stream, or closes the HTTP/1.1 connection. A second call closes any connection, because a
    /// stream keeps its bytes while the socket is full.
    pub fn hang_up(&self) {
        if self.response.is_cancelled() {
            self.connection.cancel();
        }
        self.response.cancel();
    }

    pub(crate) fn of_connection() -> Self {
        let connection = CancellationToken::new();
        Self {
            response: connection.clone(),
            connection,
        }
    }

    /// Runs the task that sends the response, until it is done or hung up.
    pub(crate) async fn run<F: Future>(self, task: F) -> Option<F::Output> {
        let response = self.response.clone();
        response
            .run_until_cancelled(CURRENT.scope(self, task))
            .await
    }
}

/// hyper runs each HTTP/2 stream as a task, and resets the stream if that task is dropped.
impl<F: Future<Output: Send> + Send + 'static> hyper::rt::Executor<F> for Hangup {
    fn execute(&self, stream: F) {
        let of_stream = Self {
            response: CancellationToken::new(),
            connection: self.connection.clone(),
        };
        tokio::spawn(of_stream.run(stream));
    }
}
