//! Creates the table of `iceberg.create`, with its schema, its partitions and its owner.

use std::collections::HashMap;
use std::sync::Arc;

use anabranch_crds::pipe::NewTable;
use anabranch_crds::pipe::table_schema::{DECIMAL_PRECISION, Field, FieldType, columns};
use anabranch_pipes_records::DeliveryError;
use iceberg::spec::{
    ListType, MapType, NestedField, NestedFieldRef, PartitionSpec, PrimitiveType, Schema,
    StructType, TableMetadata, Transform, Type,
};
use serde_json::{Value, json};

use super::json_schema::JsonSchema;

/// The property of a table with [`NewTable::owner`].
const OWNER: &str = "anabranch.owner";

#[derive(Debug)]
pub(super) struct Creation {
    pub(super) schema: Schema,
    pub(super) rules: JsonSchema,
    partitions: PartitionSpec,
    owner: Option<String>,
}

impl Creation {
    pub(super) fn new(settings: &NewTable) -> Result<Self, DeliveryError> {
        let invalid = |error: &dyn std::fmt::Display| {
            DeliveryError::Configuration(format!("the schema of the table is not valid: {error}"))
        };
        let partition = settings.partition_by_hour.as_deref();
        let fields = columns(&settings.schema, partition).map_err(|error| invalid(&error))?;
        let schema = Schema::builder()
            .with_fields(FieldIds(0).fields(&fields))
            .build()
            .map_err(|error| invalid(&error))?;
        Ok(Self {
            partitions: by_hour(&schema, partition).map_err(|error| invalid(&error))?,
            schema,
            rules: JsonSchema::compile(&settings.schema).map_err(|error| invalid(&error))?,
            owner: settings.owner.clone(),
        })
    }

    /// Whether the pipe may write to this table.
    pub(super) fn owns(&self, metadata: &TableMetadata) -> bool {
        self.owner.is_none() || metadata.properties().get(OWNER) == self.owner.as_ref()
    }

    /// Says how to continue after `what` has happened to the table.
    pub(super) fn gone(&self, table: &str, what: &str) -> DeliveryError {
        let property: String = self
            .owner
            .iter()
            .flat_map(|owner| [", with the property ", OWNER, "=", owner])
            .collect();
        DeliveryError::Gone(format!(
            "the table {table} {what}: the records wait for a table of this name{property}"
        ))
    }

    /// The request that creates the table `name`.
    pub(super) fn request(&self, name: &str) -> Value {
        let properties: HashMap<_, _> = self.owner.iter().map(|owner| (OWNER, owner)).collect();
        json!({
            "name": name,
            "schema": self.schema,
            "partition-spec": self.partitions.clone().into_unbound(),
            "stage-create": false,
            "properties": properties,
        })
    }
}

fn by_hour(schema: &Schema, column: Option<&str>) -> iceberg::Result<PartitionSpec> {
    let mut spec = PartitionSpec::builder(Arc::new(schema.clone()));
    if let Some(column) = column {
        // Readers take a period for a nested field.
        let mut name = format!("{}_hour", column.replace('.', "_"));
        while schema.field_by_name(&name).is_some() {
            name.push('_');
        }
        spec = spec.add_partition_field(column, name, Transform::Hour)?;
    }
    spec.build()
}

/// Gives out the IDs of fields, and holds the last one. The catalog assigns its own IDs later.
struct FieldIds(i32);

impl FieldIds {
    fn next(&mut self) -> i32 {
        self.0 += 1;
        self.0
    }

    fn fields(&mut self, fields: &[Field]) -> Vec<NestedFieldRef> {
        let fields = fields.iter().map(|field| {
            NestedField::new(
                self.next(),
                &field.name,
                self.kind(&field.kind),
                field.is_required,
            )
            .into()
        });
        fields.collect()
    }

    fn kind(&mut self, kind: &FieldType) -> Type {
        Type::Primitive(match kind {
            FieldType::Boolean => PrimitiveType::Boolean,
            FieldType::Int => PrimitiveType::Int,
            FieldType::Long => PrimitiveType::Long,
            FieldType::Double => PrimitiveType::Double,
            FieldType::Decimal { scale } => PrimitiveType::Decimal {
                precision: DECIMAL_PRECISION,
                scale: *scale,
            },
            FieldType::String => PrimitiveType::String,
            FieldType::Binary => PrimitiveType::Binary,
            FieldType::Uuid => PrimitiveType::Uuid,
            FieldType::Date => PrimitiveType::Date,
            FieldType::Time => PrimitiveType::Time,
            FieldType::Timestamptz => PrimitiveType::Timestamptz,
            FieldType::List(element) => {
                let element = NestedField::list_element(self.next(), self.kind(element), false);
                return Type::List(ListType::new(element.into()));
            }
            FieldType::Map(value) => {
                let key = Type::Primitive(PrimitiveType::String);
                let map = MapType::optional(self.next(), key, self.next(), self.kind(value));
                return Type::Map(map);
            }
            FieldType::Struct(fields) => return Type::Struct(StructType::new(self.fields(fields))),
        })
    }
}
