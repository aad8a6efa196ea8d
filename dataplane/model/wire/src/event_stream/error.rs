//! Why bytes are not a valid event-stream frame. Each variant holds the conflicting numbers. After any of these errors
//! the start of the next frame is unknown, so the connection is unusable.

/// The bytes are not a valid frame, or the frame is too long.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// The frame is longer than the decoder's limit.
    #[error("event-stream frame of {total} bytes is longer than the limit of {max} bytes")]
    TooLong {
        /// Frame length in the prelude.
        total: u32,
        max: u32,
    },
    /// The lengths in the prelude contradict each other.
    #[error("event-stream frame of {total} bytes cannot hold {headers} bytes of headers")]
    Lengths {
        /// Frame length in the prelude.
        total: u32,
        /// Length of the headers in the prelude.
        headers: u32,
    },
    /// The prelude is corrupt.
    #[error("event-stream prelude has the checksum {found:08x}, expected {expected:08x}")]
    PreludeChecksum {
        /// Computed over the received bytes.
        expected: u32,
        /// Sent in the frame.
        found: u32,
    },
    /// The frame is corrupt.
    #[error("event-stream frame has the checksum {found:08x}, expected {expected:08x}")]
    MessageChecksum {
        /// Computed over the received bytes.
        expected: u32,
        /// Sent in the frame.
        found: u32,
    },
    /// A header exceeds the header block, has an unknown type, or has an empty or non-UTF-8 name.
    #[error("event-stream frame has a malformed header at byte {at} of its headers")]
    Header {
        /// Offset in the header block.
        at: usize,
    },
}
