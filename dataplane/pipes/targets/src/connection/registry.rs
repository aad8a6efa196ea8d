//! Asks AWS Glue Schema Registry, or a registry with the API of Confluent, for a schema. Gateways do that for all readers.

use std::time::Duration;

use anabranch_crds::Secrets;
use anabranch_crds::data_stream::SchemaRegistry;
use anabranch_formats::api::{Files, SchemaFiles};
use anabranch_formats::{LookupError, Registries, SchemaId};
use anabranch_pipes_records::{DeliveryError, shorten};
use async_trait::async_trait;
use percent_encoding::utf8_percent_encode;
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use serde::Deserialize;
use serde_json::json;

use super::{
    AwsSigner, Connections, Connector, HttpResponse, PATH_SEGMENT, SecretMask, misconfigured,
    sensitive_header,
};

const TIMEOUT: Duration = Duration::from_secs(5);
const REFERENCES_MAX: usize = 200;
/// The size of a schema with its references.
const BYTES_MAX: usize = 8 << 20;

/// The response of either registry.
#[derive(Deserialize)]
struct Stored {
    #[serde(alias = "SchemaDefinition")]
    schema: String,
    references: Option<Vec<Reference>>,
}

#[derive(Deserialize)]
struct Reference {
    name: String,
    subject: String,
    version: i64,
}

/// The member of an error response that explains it.
#[derive(Default, Deserialize)]
struct Refusal {
    #[serde(alias = "Message")]
    message: String,
}

#[async_trait]
impl Registries for Connections {
    async fn schema(
        &self,
        registry: &SchemaRegistry,
        secrets: &Secrets,
        id: SchemaId,
    ) -> Result<SchemaFiles, LookupError> {
        let connector = Connector::new(secrets, self);
        let found = match id {
            SchemaId::Glue(_) => connector.of_glue(registry, id).await,
            _ => connector.of_confluent(registry, id).await,
        };
        found.map_err(|error| LookupError::Failed(SecretMask::of(secrets).hide(&error.to_string())))
    }
}

impl Connector<'_> {
    async fn of_glue(
        &self,
        registry: &SchemaRegistry,
        id: SchemaId,
    ) -> Result<SchemaFiles, DeliveryError> {
        let region = registry.region.as_deref().unwrap_or_default();
        let of_aws = || self.aws_endpoints().service("glue", region);
        let url = registry.url.clone().unwrap_or_else(of_aws);
        let credentials = self.aws(registry.credentials.as_deref(), region)?;
        let endpoint = self.endpoint(&url, &[], registry.tls.as_ref())?;
        let endpoint = endpoint.signed_by(AwsSigner::new(credentials, region, "glue"));

        let mut headers = HeaderMap::new();
        headers.insert(
            CONTENT_TYPE,
            HeaderValue::from_static("application/x-amz-json-1.1"),
        );
        headers.insert(
            "x-amz-target",
            HeaderValue::from_static("AWSGlue.GetSchemaVersion"),
        );
        let body = json!({ "SchemaVersionId": id.to_string() }).to_string();
        let stored = parse(&endpoint.post(headers, body.into(), TIMEOUT).await?)?;
        Ok(SchemaFiles {
            text: stored.schema,
            references: Files::new(),
        })
    }

    async fn of_confluent(
        &self,
        registry: &SchemaRegistry,
        id: SchemaId,
    ) -> Result<SchemaFiles, DeliveryError> {
        let base = registry
            .url
            .as_deref()
            .unwrap_or_default()
            .trim_end_matches('/');
        let mut endpoint = self.endpoint(&format!("{base}/"), &[], registry.tls.as_ref())?;
        if let Some(secret) = &registry.credentials {
            let value = if let Ok(token) = self.entry(secret, "token") {
                format!("Bearer {}", token.trim())
            } else {
                let pair = [
                    self.entry(secret, "username")?.trim(),
                    self.entry(secret, "password")?.trim(),
                ];
                format!(
                    "Basic {}",
                    base64_simd::STANDARD.encode_to_string(pair.join(":"))
                )
            };
            endpoint =
                endpoint.with_header("authorization", sensitive_header("the token", &value)?);
        }

        let root = parse(
            &endpoint
                .sibling(&format!("schemas/ids/{id}"))
                .get(TIMEOUT)
                .await?,
        )?;
        let mut missing = root.references.unwrap_or_default();
        let mut references = Files::new();
        while let Some(Reference {
            name,
            subject,
            version,
        }) = missing.pop()
        {
            if references.contains_key(&name) {
                continue;
            }
            if references.len() == REFERENCES_MAX
                || references.values().map(String::len).sum::<usize>() > BYTES_MAX
            {
                return Err(misconfigured(format!(
                    "it has more than {REFERENCES_MAX} references, or more than {} MiB",
                    BYTES_MAX >> 20
                )));
            }
            let subject = utf8_percent_encode(&subject, PATH_SEGMENT);
            let path = format!("subjects/{subject}/versions/{version}?deleted=true");
            let stored = parse(&endpoint.sibling(&path).get(TIMEOUT).await?)?;
            missing.extend(stored.references.unwrap_or_default());
            references.insert(name, stored.schema);
        }
        Ok(SchemaFiles {
            text: root.schema,
            references,
        })
    }
}

/// The error quotes only the message of a registry, because every reader of the stream sees it.
fn parse(response: &HttpResponse) -> Result<Stored, DeliveryError> {
    let stored = serde_json::from_slice(&response.body).ok();
    stored
        .filter(|_| response.status.is_success())
        .ok_or_else(|| {
            let Refusal { message } = serde_json::from_slice(&response.body).unwrap_or_default();
            let text = format!(
                "the registry responds with {} and no schema. {message}",
                response.status
            );
            DeliveryError::Target(shorten(text.trim_end().as_bytes()))
        })
}
