//! Encodes responses, errors and requests.

use bytes::Bytes;
use serde::Serialize;
use serde::ser::SerializeMap;

use crate::codec::{self, Codec};
use crate::error::ApiError;

/// The buffer's first capacity. Most responses fit.
const INITIAL_BUFFER_BYTES: usize = 512;

/// Encodes a response in the codec of its request. For large responses use [`encode_sized`].
pub fn encode<T: Serialize + ?Sized>(codec: Codec, response: &T) -> Bytes {
    encode_sized(codec, response, INITIAL_BUFFER_BYTES)
}

/// Encodes a response of about `capacity` bytes without growing the buffer.
pub fn encode_sized<T: Serialize + ?Sized>(codec: Codec, response: &T, capacity: usize) -> Bytes {
    codec::write(codec, response, capacity)
}

/// Encodes a request as a client sends it.
pub fn encode_request<T: Serialize + ?Sized>(codec: Codec, request: &T) -> Bytes {
    encode(codec, request)
}

impl ApiError {
    /// The body of the response that carries this error.
    pub fn encode(&self, codec: Codec) -> Bytes {
        encode(codec, self)
    }
}

/// `{"__type":"…","message":"…"}`, without `message` where AWS sends none.
impl Serialize for ApiError {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(1 + usize::from(self.message.is_some())))?;
        map.serialize_entry("__type", self.kind.name())?;
        if let Some(message) = &self.message {
            map.serialize_entry(self.kind.message_member(), message)?;
        }
        map.end()
    }
}
