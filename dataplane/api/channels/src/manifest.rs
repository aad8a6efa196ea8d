//! The `Pipe` that does the work of a channel. Pure.

use std::collections::BTreeMap;

use anabranch_crds::pipe::{
    Compression, Decoding, FailureDestination, FileFormat, IcebergTarget, Mapping, NewTable,
    PipeBatch, PipeRetry, PipeTarget, S3Location, S3Target, TableCompression, table_schema,
};
use anabranch_crds::{DesiredPipe, Pipe, PipeSpec};
use anabranch_domain::catalog::Account;
use anabranch_wire::ApiError;
use anabranch_wire::shapes::{S3StorageConfiguration, S3TablesConfiguration};

use crate::channel::pipe_name;
use crate::request::TemplateNames;
use crate::role::Role;
use crate::{Destination, Settings, invalid_argument, request, validation};

/// Everything from which the pipe of a new channel is built.
pub(crate) struct Manifest<'a> {
    pub id: &'a str,
    pub settings: &'a Settings,
    pub stream: &'a str,
    pub account: &'a Account,
    pub role: &'a Role,
    /// The JSON Schema of a table. Empty for a bucket.
    pub schema: String,
}

impl Manifest<'_> {
    pub(crate) fn build(&self) -> Result<Pipe, ApiError> {
        let mut to = PipeTarget::default();
        match &self.settings.destination {
            Destination::Bucket(storage) => to.s3 = Some(self.files(storage)?),
            Destination::Table(table) => to.iceberg = Some(self.table(table)?),
        }
        let dead_letters = &self.settings.dead_letters;
        let dead_letter_location = S3Location {
            prefix: dead_letters.error_output_prefix.clone().unwrap_or_default(),
            ..self.bucket(
                &dead_letters.bucket_arn,
                &dead_letters.expected_bucket_owner,
            )
        };
        let has_header = self.settings.records.record_format_type == "GSR_JSON";
        let spec = PipeSpec {
            stream: self.stream.to_owned(),
            source: None,
            from: Some("Latest".to_owned()),
            paused: false,
            standby: false,
            decode: has_header.then_some(Decoding::GlueSchemaRegistry),
            list: None,
            filter: Vec::new(),
            batch: PipeBatch::default(),
            parallelism: 1,
            retry: PipeRetry {
                attempts: Some(0),
                ..PipeRetry::default()
            },
            on_failure: Some(FailureDestination {
                stream: None,
                s3: Some(dead_letter_location),
                payload: Some(false),
            }),
            transform: None,
            mapping: Mapping::new(),
            to,
        };
        let pipe = Pipe::new(&pipe_name(&self.settings.name), spec);
        // The request is valid by now, so only the Secret can be at fault.
        DesiredPipe::of(&pipe).map_err(|error| {
            let secret = &self.role.secret;
            invalid_argument(format!("The Secret {secret} gives no valid pipe: {error}"))
        })?;
        Ok(pipe)
    }

    fn kms_key(&self) -> Option<String> {
        let encryption = self.settings.encryption.as_ref();
        encryption.map(|it| it.key_id.clone())
    }

    fn bucket(&self, arn: &str, owner: &str) -> S3Location {
        S3Location {
            kms_key: self.kms_key(),
            ..self.role.bucket(arn, owner, self.account)
        }
    }

    fn files(&self, storage: &S3StorageConfiguration) -> Result<S3Target, ApiError> {
        let format = match self.settings.records.record_format_type.as_str() {
            "JSON" => FileFormat::JsonLines,
            "STRING" => FileFormat::Text,
            _ => FileFormat::Raw,
        };
        let compression = match storage.compression_type.as_str() {
            "GZIP" => Compression::Gzip,
            "ZSTD" => Compression::Zstd,
            _ => Compression::None,
        };
        let template = request::key_template(
            storage.output_key_template.as_deref().unwrap_or_default(),
            &TemplateNames {
                channel: &self.settings.name,
                channel_id: self.id,
                stream: self.stream,
            },
            compression,
        )?;
        Ok(S3Target {
            location: self.bucket(&storage.bucket_arn, &storage.expected_bucket_owner),
            format,
            only_json: (format == FileFormat::JsonLines).then_some(true),
            columns: BTreeMap::new(),
            infer_columns: None,
            compression: Some(compression),
            partition_by: Vec::new(),
            partition_by_time: None,
            key_template: Some(template),
            storage_class: storage.storage_class.clone().filter(|it| it != "STANDARD"),
        })
    }

    fn table(&self, table: &S3TablesConfiguration) -> Result<IcebergTarget, ApiError> {
        let role = self.role;
        let mut fields = table
            .partition_spec
            .iter()
            .flat_map(|it| &it.partition_fields);
        let partition = fields.next().map(|it| it.source_name.clone());
        table_schema::columns(&self.schema, partition.as_deref())
            .map_err(|error| validation(format!("GSRSchemaARN gives no table: {error}.")))?;
        // Amazon S3 Tables knows a warehouse by its ARN, and other catalogs by a name. Entries of the Secret replace these.
        let warehouse = match role.entry("rest.signing-name") {
            Some("s3tables") => Some(table.table_bucket_arn.as_str()),
            _ => table.table_bucket_arn.rsplit('/').next(),
        };
        let properties = [
            ("warehouse", warehouse.map(str::to_owned)),
            ("s3.endpoint", role.endpoint().map(str::to_owned)),
            ("s3.region", Some(role.region(self.account))),
            ("s3.sse.type", self.kms_key().map(|_| "kms".to_owned())),
            ("s3.sse.key", self.kms_key()),
        ];
        let set_properties = properties
            .into_iter()
            .filter_map(|(name, value)| Some((name.to_owned(), value?)));
        Ok(IcebergTarget {
            catalog: role.require("catalog")?.to_owned(),
            table: format!("{}.{}", table.namespace, table.table_name),
            properties: set_properties.collect(),
            credentials: Some(role.secret.clone()),
            aws_credentials: Some(role.secret.clone()),
            tls: role.tls(),
            compression: Some(match table.compression_type.as_str() {
                "ZSTD" => TableCompression::Zstd,
                "SNAPPY" => TableCompression::Snappy,
                _ => TableCompression::None,
            }),
            create: Some(NewTable {
                schema: self.schema.clone(),
                partition_by_hour: partition,
                owner: Some(format!("channel/{}", self.id)),
            }),
        })
    }
}
