//! Serves the pages. A binary that was built with `ANABRANCH_CONSOLE_PAGES=none` has none.

use std::collections::HashMap;
use std::io::Write as _;
use std::sync::OnceLock;

use axum::extract::Path;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use tracing::warn;

const INDEX: &str = "index.html";
/// Everything comes from this server.
const CONTENT_POLICY: &str = "default-src 'self'; style-src 'self' 'unsafe-inline'; img-src 'self' data:; \
                              frame-ancestors 'none'; base-uri 'none'; form-action 'none'";
const MISSING: &str = "this binary was built without the console: \
                       install Node.js and npm, and build it without ANABRANCH_CONSOLE_PAGES=none";

// `struct Built`, with the files that `build.rs` has made.
include!(concat!(env!("OUT_DIR"), "/built.rs"));

#[derive(Clone)]
struct File {
    plain: Bytes,
    zipped: Bytes,
}

/// All files, by path. They are compressed once.
fn files() -> &'static HashMap<String, File> {
    static FILES: OnceLock<HashMap<String, File>> = OnceLock::new();
    FILES.get_or_init(|| {
        let files = Built::iter().filter_map(|path| {
            let plain = Bytes::from(Built::get(&path)?.data.into_owned());
            let zipped = zip(&plain, Compression::best()).ok()?;
            Some((path.into_owned(), File { plain, zipped }))
        });
        files.collect()
    })
}

pub(crate) fn warn_if_missing() {
    if Built::get(INDEX).is_none() {
        warn!("{MISSING}");
    }
}

pub(crate) async fn index(headers: HeaderMap) -> Response {
    respond(INDEX, &headers)
}

/// A file, or the index for the address of a screen.
pub(crate) async fn file(Path(path): Path<String>, headers: HeaderMap) -> Response {
    let is_file = files().contains_key(&path) || path.starts_with("assets/");
    respond(if is_file { &path } else { INDEX }, &headers)
}

fn respond(path: &str, request: &HeaderMap) -> Response {
    let Some(file) = files().get(path) else {
        let reason = if files().is_empty() {
            MISSING
        } else {
            "the console has no such file"
        };
        return (StatusCode::NOT_FOUND, format!("{reason}\n")).into_response();
    };
    // The names of these files change with their content.
    let cache = if path.starts_with("assets/") {
        "public, max-age=31536000, immutable"
    } else {
        "no-cache"
    };
    let headers = [
        (header::CONTENT_TYPE, content_type(path)),
        (header::CACHE_CONTROL, cache),
        (header::VARY, "accept-encoding"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "same-origin"),
        (header::CONTENT_SECURITY_POLICY, CONTENT_POLICY),
    ];
    if accepts_gzip(request) {
        let encoding = [(header::CONTENT_ENCODING, "gzip")];
        (headers, encoding, file.zipped.clone()).into_response()
    } else {
        (headers, file.plain.clone()).into_response()
    }
}

pub(crate) fn accepts_gzip(request: &HeaderMap) -> bool {
    let accepted = request
        .get(header::ACCEPT_ENCODING)
        .and_then(|value| value.to_str().ok());
    accepted.is_some_and(|value| value.contains("gzip"))
}

pub(crate) fn zip(bytes: &[u8], level: Compression) -> std::io::Result<Bytes> {
    let mut encoder = GzEncoder::new(Vec::new(), level);
    encoder.write_all(bytes)?;
    encoder.finish().map(Bytes::from)
}

fn content_type(path: &str) -> &'static str {
    match path.rsplit('.').next().unwrap_or_default() {
        "html" => "text/html; charset=utf-8",
        "js" => "text/javascript; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "svg" => "image/svg+xml",
        "png" => "image/png",
        _ => "application/octet-stream",
    }
}
