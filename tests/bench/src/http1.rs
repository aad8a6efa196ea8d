//! A minimal HTTP/1.1 client for the load generator: one request at a time per connection. It reuses its buffers, so a
//! request needs two system calls and no allocation.

use std::io;

use anabranch_client::Endpoint;
use bytes::Buf;
use memchr::memmem;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// The maximum length of a response.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// A connection to a server. Reconnects after the server has closed it.
#[derive(Debug)]
pub(crate) struct Connection {
    endpoint: Endpoint,
    stream: TcpStream,
    /// Whether the server closes `stream` after the last response.
    is_closing: bool,
    /// The bytes of one response. Requests are not pipelined, so nothing follows.
    received: Vec<u8>,
    /// The joined body of a chunked response.
    joined: Vec<u8>,
}

/// A response. Its body is valid until the next request.
#[derive(Debug)]
pub(crate) struct Response<'a> {
    pub status: u16,
    pub body: &'a [u8],
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Framing {
    Length(usize),
    Chunked,
}

/// The relevant parts of the response headers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Head {
    status: u16,
    bytes: usize,
    framing: Framing,
    is_last: bool,
}

impl Connection {
    pub(crate) async fn open(endpoint: &Endpoint) -> io::Result<Self> {
        Ok(Self {
            stream: connect(endpoint).await?,
            endpoint: endpoint.clone(),
            is_closing: false,
            received: Vec::new(),
            joined: Vec::new(),
        })
    }

    /// Sends a request and reads the whole response.
    pub(crate) async fn exchange(&mut self, head: &[u8], body: &[u8]) -> io::Result<Response<'_>> {
        self.received.clear();
        if self.is_closing {
            self.stream = connect(&self.endpoint).await?;
            self.is_closing = false;
        }
        self.stream
            .write_all_buf(&mut Buf::chain(head, body))
            .await?;
        let head = loop {
            match parse_head(&self.received)? {
                Some(head) => break head,
                None => self.read_more(4096).await?,
            }
        };
        self.is_closing = head.is_last;
        let body = match head.framing {
            Framing::Length(length) => {
                while self.received.len() < head.bytes + length {
                    self.read_more(head.bytes + length - self.received.len())
                        .await?;
                }
                &self.received[head.bytes..head.bytes + length]
            }
            Framing::Chunked => {
                while !join_chunks(&self.received[head.bytes..], &mut self.joined)? {
                    self.read_more(64 << 10).await?;
                }
                &self.joined[..]
            }
        };
        Ok(Response {
            status: head.status,
            body,
        })
    }

    async fn read_more(&mut self, wanted: usize) -> io::Result<()> {
        if self.received.len() + wanted > RESPONSE_BYTES_MAX {
            return Err(io::Error::other("response too long"));
        }
        self.received.reserve(wanted);
        if self.stream.read_buf(&mut self.received).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(())
    }
}

async fn connect(endpoint: &Endpoint) -> io::Result<TcpStream> {
    let stream = TcpStream::connect((endpoint.host(), endpoint.port())).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Parses the response headers at the start of `bytes`. `None` if they are incomplete.
fn parse_head(bytes: &[u8]) -> io::Result<Option<Head>> {
    let Some(end) = memmem::find(bytes, b"\r\n\r\n") else {
        return Ok(None);
    };
    let malformed = || io::Error::other("the response is not HTTP/1.1");
    let text = std::str::from_utf8(&bytes[..end]).map_err(|_| malformed())?;
    let mut lines = text.split("\r\n");
    let status_line = lines
        .next()
        .filter(|line| line.starts_with("HTTP/1."))
        .ok_or_else(malformed)?;
    let status = status_line
        .split(' ')
        .nth(1)
        .and_then(|status| status.parse().ok())
        .ok_or_else(malformed)?;
    let mut framing = Framing::Length(0);
    // HTTP/1.1 connections stay open by default (RFC 9112, §9.3).
    let mut is_last = status_line.starts_with("HTTP/1.0");
    for (name, value) in lines.filter_map(|line| line.split_once(':')) {
        if name.eq_ignore_ascii_case("content-length") {
            framing = Framing::Length(value.trim().parse().map_err(|_| malformed())?);
        } else if name.eq_ignore_ascii_case("transfer-encoding") {
            framing = Framing::Chunked;
        } else if name.eq_ignore_ascii_case("connection") {
            is_last = value.trim().eq_ignore_ascii_case("close");
        }
    }
    Ok(Some(Head {
        status,
        bytes: end + 4,
        framing,
        is_last,
    }))
}

/// Joins the chunks of a body. Returns whether all chunks have arrived.
fn join_chunks(mut bytes: &[u8], joined: &mut Vec<u8>) -> io::Result<bool> {
    joined.clear();
    loop {
        let Some(end) = memmem::find(bytes, b"\r\n") else {
            return Ok(false);
        };
        let length = std::str::from_utf8(&bytes[..end])
            .ok()
            .and_then(|line| line.split(';').next())
            .and_then(|digits| usize::from_str_radix(digits.trim(), 16).ok())
            .ok_or_else(|| io::Error::other("chunk without a length"))?;
        // Requires the line end after the data too, so that no bytes of this response remain in the socket.
        if bytes.len() < end + 2 + length + 2 {
            return Ok(false);
        }
        joined.extend_from_slice(&bytes[end + 2..end + 2 + length]);
        if length == 0 {
            return Ok(true);
        }
        bytes = &bytes[end + 2 + length + 2..];
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_are_parsed_when_complete() {
        let whole = b"HTTP/1.1 200 OK\r\nX: y\r\nContent-Length: 12\r\n\r\nhello";
        assert_eq!(parse_head(&whole[..40]).expect("valid"), None);
        let head = parse_head(whole).expect("valid").expect("complete");
        assert_eq!(
            head,
            Head {
                status: 200,
                bytes: whole.len() - 5,
                framing: Framing::Length(12),
                is_last: false,
            }
        );
        for last in [
            &b"HTTP/1.1 200 OK\r\nConnection: Close\r\n\r\n"[..],
            b"HTTP/1.0 200 OK\r\n\r\n",
        ] {
            let head = parse_head(last).expect("valid");
            assert!(head.expect("complete").is_last);
        }
        assert!(parse_head(b"SSH-2.0-OpenSSH\r\n\r\n").is_err());
    }

    #[test]
    fn chunks_are_joined_after_the_last_one() {
        let mut joined = Vec::new();
        let whole = b"5\r\nhello\r\n6;x=y\r\n world\r\n0\r\n\r\n";
        for length in 0..whole.len() {
            assert!(!join_chunks(&whole[..length], &mut joined).expect("valid"));
        }
        assert!(join_chunks(whole, &mut joined).expect("valid"));
        assert_eq!(joined, b"hello world");
        assert!(join_chunks(b"zz\r\n", &mut joined).is_err());
    }
}
