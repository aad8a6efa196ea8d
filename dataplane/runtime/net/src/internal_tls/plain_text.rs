//! Decides whether connections without TLS are allowed now, and ends them when they no longer are.

use std::io;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tracing::warn;

use super::{InternalTlsMode, InternalTlsOptions};
use crate::watched_file::{RELOAD_INTERVAL, Source, WatchedFile};

#[derive(Clone)]
pub(super) enum PlainText {
    Allowed,
    Refused,
    Auto {
        file: Arc<WatchedFile<ModeFile>>,
        /// Allows plain text whatever the file says.
        is_tls_removed: Arc<AtomicBool>,
    },
}

/// The file that contains the word `strict` or `permissive`. A missing file means `strict`.
pub(super) struct ModeFile(PathBuf);

impl Source for ModeFile {
    /// Whether plain text is allowed.
    type Value = bool;
    type Error = io::Error;

    fn files(&self) -> Vec<&Path> {
        vec![&self.0]
    }

    fn load(&self) -> io::Result<bool> {
        let error = |why: String| io::Error::other(format!("{}: {why}", self.0.display()));
        let text = match std::fs::read_to_string(&self.0) {
            Err(failure) if failure.kind() == io::ErrorKind::NotFound => return Ok(false),
            read => read.map_err(|failure| error(failure.to_string()))?,
        };
        match text.trim() {
            "permissive" => Ok(true),
            "strict" => Ok(false),
            _ => Err(error("write `strict` or `permissive`".to_owned())),
        }
    }
}

impl PlainText {
    pub(super) fn open(options: &InternalTlsOptions) -> io::Result<Self> {
        Ok(match options.mode {
            InternalTlsMode::Strict => Self::Refused,
            InternalTlsMode::Permissive => Self::Allowed,
            InternalTlsMode::Auto => {
                let file = ModeFile(options.directory.join("mode"));
                Self::Auto {
                    file: Arc::new(WatchedFile::open(file)?),
                    is_tls_removed: Arc::default(),
                }
            }
        })
    }

    pub(super) fn is_allowed(&self) -> bool {
        match self {
            Self::Allowed => true,
            Self::Refused => false,
            Self::Auto {
                file,
                is_tls_removed,
            } => *file.current() || is_tls_removed.load(Ordering::Relaxed),
        }
    }

    pub(super) fn set_tls_removed(&self, is_removed: bool) {
        if let Self::Auto { is_tls_removed, .. } = self
            && is_tls_removed.swap(is_removed, Ordering::Relaxed) != is_removed
        {
            warn!(
                has_tls = !is_removed,
                "the release has changed TLS between pods"
            );
        }
    }

    /// Reloads the file, if there is one.
    pub(super) async fn follow(self) {
        if let Self::Auto { file, .. } = self {
            file.follow(RELOAD_INTERVAL).await;
        }
    }
}

/// A connection without TLS. It fails at its first read or write after plain text is no longer allowed.
pub(super) struct PlainConnection {
    pub(super) socket: TcpStream,
    pub(super) plain_text: PlainText,
}

impl PlainConnection {
    fn socket(&mut self) -> io::Result<Pin<&mut TcpStream>> {
        if self.plain_text.is_allowed() {
            Ok(Pin::new(&mut self.socket))
        } else {
            Err(io::Error::new(
                io::ErrorKind::ConnectionAborted,
                "TLS is now required",
            ))
        }
    }
}

impl AsyncRead for PlainConnection {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.get_mut().socket()?.poll_read(context, buffer)
    }
}

impl AsyncWrite for PlainConnection {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.get_mut().socket()?.poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}
