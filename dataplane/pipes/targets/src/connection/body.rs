//! Reads the body of a response with a bound.

use reqwest::Response;

/// `None` if the body has more than `bytes_max` bytes.
pub(crate) async fn read_body(
    response: &mut Response,
    bytes_max: usize,
) -> reqwest::Result<Option<Vec<u8>>> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await? {
        if body.len() + chunk.len() > bytes_max {
            return Ok(None);
        }
        body.extend_from_slice(&chunk);
    }
    Ok(Some(body))
}
