//! Parses a page of a listing. The parser of `object_store` is not used, because it takes any XML for a complete listing, fails for a
//! key that is no valid path, and removes the slash from the end of a key.
//!
//! Sources: <https://docs.aws.amazon.com/AmazonS3/latest/API/API_ListObjectsV2.html>,
//! <https://learn.microsoft.com/rest/api/storageservices/list-blobs>

use object_store::path::Path;
use quick_xml::Reader;
use quick_xml::events::Event;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::{BucketError, Listed};

const S3_ROOT: &str = "ListBucketResult";
const AZURE_ROOT: &str = "EnumerationResults";

#[derive(Clone, Copy, Debug)]
pub(super) enum Format {
    /// Google Cloud Storage uses this format too.
    S3,
    Azure,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Page {
    /// The names are whole keys, including the prefix of the bucket's URL.
    pub objects: Vec<Listed>,
    pub next_token: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct S3Document {
    #[serde(default)]
    contents: Vec<Object>,
    #[serde(default)]
    is_truncated: bool,
    next_continuation_token: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Object {
    key: String,
    size: u64,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct AzureDocument {
    blobs: Blobs,
    next_marker: Option<String>,
}

#[derive(Deserialize)]
struct Blobs {
    #[serde(default, rename = "Blob")]
    all: Vec<Blob>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Blob {
    name: String,
    properties: BlobProperties,
}

#[derive(Deserialize)]
struct BlobProperties {
    #[serde(rename = "Content-Length")]
    bytes: u64,
    /// An account with a hierarchical namespace lists its directories too.
    #[serde(rename = "ResourceType")]
    kind: Option<String>,
}

impl Format {
    /// The format of the response to a request with `query`. Returns `None` if the request is not a listing.
    pub(super) fn of_query(query: &str) -> Option<Self> {
        query.split('&').find_map(|parameter| match parameter {
            "list-type=2" => Some(Self::S3),
            "comp=list" => Some(Self::Azure),
            _ => None,
        })
    }

    /// What `object_store` gets in place of the response.
    pub(super) fn empty_listing(self) -> String {
        match self {
            Self::S3 => format!("<{S3_ROOT}/>"),
            Self::Azure => format!("<{AZURE_ROOT}><Blobs/></{AZURE_ROOT}>"),
        }
    }

    pub(super) fn parse(self, body: &[u8]) -> Result<Page, BucketError> {
        let mut page = match self {
            Self::S3 => s3_page(document(body, S3_ROOT)?)?,
            Self::Azure => azure_page(document(body, AZURE_ROOT)?),
        };
        page.objects.retain(|object| may_be_own(&object.name));
        Ok(page)
    }
}

fn s3_page(document: S3Document) -> Result<Page, BucketError> {
    let next_token = document
        .next_continuation_token
        .filter(|token| !token.is_empty());
    if document.is_truncated && next_token.is_none() {
        return Err(BucketError::Configuration(
            "the bucket cuts its listings without a continuation token: use a store that supports ListObjectsV2".to_owned(),
        ));
    }
    let objects = document.contents.into_iter().map(|object| Listed {
        name: object.key,
        bytes: object.size,
    });
    Ok(Page {
        objects: objects.collect(),
        next_token,
    })
}

fn azure_page(document: AzureDocument) -> Page {
    let blobs = document.blobs.all.into_iter();
    let files = blobs.filter(|blob| blob.properties.kind.as_deref() != Some("directory"));
    let objects = files.map(|blob| Listed {
        name: blob.name,
        bytes: blob.properties.bytes,
    });
    Page {
        objects: objects.collect(),
        next_token: document.next_marker.filter(|token| !token.is_empty()),
    }
}

/// Whether Anabranch may have written `key`. That excludes folder markers and other keys that no request can name, and characters
/// that stores encode or sort in their own ways.
fn may_be_own(key: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-=/".contains(&byte);
    key.bytes().all(is_plain) && Path::parse(key).is_ok_and(|path| path.as_ref() == key)
}

fn document<T: DeserializeOwned>(body: &[u8], root: &str) -> Result<T, BucketError> {
    check_root(body, root)?;
    quick_xml::de::from_reader(body)
        .map_err(|error| BucketError::Unreachable(format!("its listing is not valid: {error}")))
}

/// Fails for the page of a proxy, and for an error with the status 200.
fn check_root(body: &[u8], root: &str) -> Result<(), BucketError> {
    let mut reader = Reader::from_reader(body);
    loop {
        match reader.read_event() {
            Ok(Event::Start(tag)) if tag.local_name().as_ref() == root.as_bytes() => return Ok(()),
            Ok(Event::Start(_) | Event::Empty(_) | Event::Eof) | Err(_) => {
                return Err(BucketError::Configuration(
                    "the response of the bucket is not a listing: check its endpoint, and any proxy"
                        .to_owned(),
                ));
            }
            Ok(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(keys: &[&str], end: &str) -> Result<Page, BucketError> {
        let object = |key: &&str| format!("<Contents><Key>{key}</Key><Size>1</Size></Contents>");
        let objects: Vec<_> = keys.iter().map(object).collect();
        let objects = objects.concat();
        let text = format!("<?xml version=\"1.0\"?>\n<{S3_ROOT}>{objects}{end}</{S3_ROOT}>");
        Format::S3.parse(text.as_bytes())
    }

    fn blob(name: &str, properties: &str) -> String {
        let length = "<Content-Length>1</Content-Length>";
        format!("<Blob>{name}<Properties>{length}{properties}</Properties><OrMetadata/></Blob>")
    }

    fn blobs(blobs: &[String], end: &str) -> Page {
        let blobs = blobs.concat();
        let text = format!(
            "\u{feff}<?xml version=\"1.0\"?><{AZURE_ROOT} ContainerName=\"c\"><Blobs>{blobs}</Blobs>{end}</{AZURE_ROOT}>"
        );
        Format::Azure.parse(text.as_bytes()).expect("valid")
    }

    fn names(page: Page) -> Vec<String> {
        page.objects.into_iter().map(|it| it.name).collect()
    }

    #[test]
    fn a_cut_page_needs_a_token() {
        let cut = "<IsTruncated>true</IsTruncated>";
        for end in ["", "<NextMarker>a</NextMarker>", "<NextContinuationToken/>"] {
            let error = page(&["a"], &format!("{cut}{end}")).expect_err(end);
            assert!(error.to_string().contains("ListObjectsV2"), "{error}");
        }
        let end = format!("{cut}<NextContinuationToken>t</NextContinuationToken>");
        let token = page(&[], &end).expect("valid").next_token;
        assert_eq!(token.as_deref(), Some("t"));
    }

    #[test]
    fn another_document_is_no_empty_listing() {
        for text in [
            "",
            "ok",
            "<html><body>Sign in</body></html>",
            "<Error><Code>InternalError</Code></Error>",
            "<ListAllMyBucketsResult></ListAllMyBucketsResult>",
            "<ListBucketResult><Contents><Key>a</Key><Size>1</Size></Contents>",
            "<EnumerationResults></EnumerationResults>",
            "<EnumerationResults><Blobs></Blobs>",
        ] {
            for format in [Format::S3, Format::Azure] {
                assert!(format.parse(text.as_bytes()).is_err(), "{text}");
            }
        }
    }

    #[test]
    fn odd_keys_are_left_out() {
        let keys = [
            "p/",
            "p/../x",
            "p//x",
            "p/a",
            "p/b ",
            " p/c",
            "p/d&#x1;",
            "p/e&amp;",
            "p/old-2/",
            "p/old/",
            "p/\u{1f600}",
            "p/\u{ff21}",
        ];
        assert_eq!(names(page(&keys, "").expect("valid")), ["p/a"]);
        let mut all = Vec::from(keys.map(|key| blob(&format!("<Name>{key}</Name>"), "")));
        all.push(blob("<Name Encoded=\"true\">p/%EF%BF%BF</Name>", ""));
        all.push(blob(
            "<Name>p/z</Name>",
            "<ResourceType>directory</ResourceType>",
        ));
        assert_eq!(names(blobs(&all, "<NextMarker/>")), ["p/a"]);
    }

    #[test]
    fn a_page_of_azure_continues_at_its_marker() {
        assert_eq!(blobs(&[], "<NextMarker/>").next_token, None);
        let token = blobs(&[], "<NextMarker>t</NextMarker>").next_token;
        assert_eq!(token.as_deref(), Some("t"));
    }
}
