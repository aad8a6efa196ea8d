//! Reads the columns of a table, and their types, from the catalog of PostgreSQL.

use std::collections::HashMap;

use anabranch_pipes_records::DeliveryError;
use anabranch_pipes_records::mapping::{DataType, SqlDefinition};
use tokio_postgres::{Client, Error, Row};

use super::text;
use crate::connection::postgres_failure;

/// A view or a foreign table can hide a default. The last value says whether the type needs [`DEFINITIONS`].
const COLUMNS: &str = "WITH RECURSIVE types AS ( \
        SELECT attnum, atttypid AS type, atttypmod AS modifier FROM pg_attribute \
        WHERE attrelid = $1::regclass AND attnum > 0 AND NOT attisdropped AND attgenerated = '' \
        UNION ALL SELECT attnum, typbasetype, typtypmod FROM types JOIN pg_type ON pg_type.oid = type WHERE typtype = 'd') \
    SELECT attname::text, format_type(atttypid, atttypmod), format_type(type, modifier), \
        atthasdef OR attidentity <> '' OR type <> atttypid OR relkind NOT IN ('r', 'p'), \
        typnamespace <> 'pg_catalog'::regnamespace OR typname IN ('money', '_money') \
    FROM types JOIN pg_type ON pg_type.oid = type AND typtype <> 'd' \
    JOIN pg_attribute ON attrelid = $1::regclass AND pg_attribute.attnum = types.attnum \
    JOIN pg_class ON pg_class.oid = attrelid ORDER BY types.attnum";
/// The domains and composite types in the table, at any depth, with a row for each field. `money` has the scale of its locale.
const DEFINITIONS: &str = "WITH RECURSIVE used (type) AS ( \
        SELECT atttypid FROM pg_attribute WHERE attrelid = $1::regclass AND attnum > 0 AND NOT attisdropped \
        UNION SELECT part FROM used JOIN pg_type ON pg_type.oid = type, LATERAL ( \
            SELECT typbasetype UNION ALL SELECT typelem \
            UNION ALL SELECT atttypid FROM pg_attribute WHERE attrelid = typrelid AND attnum > 0) AS parts (part)) \
    SELECT format_type(type, NULL), attname::text, CASE typtype \
        WHEN 'c' THEN format_type(atttypid, atttypmod) WHEN 'd' THEN format_type(typbasetype, typtypmod) \
        ELSE format('numeric(19,%s)', scale(0::money::numeric)) END \
    FROM used JOIN pg_type ON pg_type.oid = type \
    LEFT JOIN pg_attribute ON attrelid = typrelid AND attnum > 0 AND NOT attisdropped \
    WHERE typtype = 'd' OR attname IS NOT NULL OR typname = 'money' AND typtype = 'b' ORDER BY attnum";

/// A column that takes values.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct TableColumn {
    pub name: String,
    pub sql_type: String,
    /// For a domain, the type below it.
    pub base_type: String,
    pub kind: DataType,
    /// Whether leaving the column out can give something else than NULL.
    pub has_default: bool,
}

pub(super) async fn columns(
    client: &Client,
    table: &str,
) -> Result<Vec<TableColumn>, DeliveryError> {
    let columns = read(client, table).await;
    columns.map_err(|error| postgres_failure(&error))
}

async fn read(client: &Client, table: &str) -> Result<Vec<TableColumn>, Error> {
    let parameters = [text(&table)];
    let columns = client.query_typed(COLUMNS, &parameters).await?;
    // That query scans the catalog, and few tables need it.
    let has_defined_types = columns.iter().any(|row| row.try_get(4).unwrap_or(true));
    let definitions = if has_defined_types {
        definitions(&client.query_typed(DEFINITIONS, &parameters).await?)?
    } else {
        HashMap::new()
    };
    columns
        .iter()
        .map(|row| column(row, &definitions))
        .collect()
}

fn column(row: &Row, definitions: &HashMap<String, SqlDefinition>) -> Result<TableColumn, Error> {
    let base_type: String = row.try_get(2)?;
    Ok(TableColumn {
        name: row.try_get(0)?,
        sql_type: row.try_get(1)?,
        kind: DataType::of_defined_sql(&base_type, definitions),
        base_type,
        has_default: row.try_get(3)?,
    })
}

fn definitions(rows: &[Row]) -> Result<HashMap<String, SqlDefinition>, Error> {
    let mut definitions = HashMap::new();
    for row in rows {
        let definition = definitions
            .entry(row.try_get(0)?)
            .or_insert(SqlDefinition::Composite(Vec::new()));
        let kind = row.try_get(2)?;
        match (row.try_get(1)?, definition) {
            (Some(field), SqlDefinition::Composite(fields)) => fields.push([field, kind]),
            (_, definition) => *definition = SqlDefinition::Alias(kind),
        }
    }
    Ok(definitions)
}
