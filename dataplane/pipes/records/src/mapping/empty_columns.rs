//! Notices the columns that have stopped getting values, at any depth.

use super::{Column, DataType, Mapper, Value};

/// A column has stopped getting values if its gap is this many times longer than any earlier one. So an optional field is not named.
const GAP_FACTOR: u64 = 10;

/// One entry for each column of a table or a struct.
#[derive(Debug, Default)]
pub(super) struct EmptyColumns(Vec<Gap>);

/// The latest rows without a value for one column. An explicit `null` is a value.
#[derive(Debug, Default)]
struct Gap {
    column: String,
    rows: u64,
    /// The longest gap that has ended. `None` before the first value.
    longest: Option<u64>,
    /// Whether `mapping` names the column. Any other one may be filled by the database, and never get a value.
    is_mapped: bool,
    fields: EmptyColumns,
}

impl EmptyColumns {
    pub(super) fn count_row<'a>(
        &mut self,
        mapper: &Mapper,
        values: impl IntoIterator<Item = &'a Value<'a>>,
    ) {
        self.count(mapper.columns(), values);
        for (index, gap) in self.0.iter_mut().enumerate() {
            gap.is_mapped = mapper.is_mapped(index);
        }
    }

    fn count<'a>(&mut self, columns: &[Column], values: impl IntoIterator<Item = &'a Value<'a>>) {
        self.0.resize_with(columns.len(), Gap::default);
        for ((gap, column), value) in self.0.iter_mut().zip(columns).zip(values) {
            if gap.column != column.name {
                *gap = Gap {
                    column: column.name.clone(),
                    ..Gap::default()
                };
            }
            if matches!(value, Value::Missing) {
                gap.rows += 1;
            } else {
                gap.longest = gap.longest.max(Some(std::mem::take(&mut gap.rows)));
                gap.fields.count_nested(&column.kind, value);
            }
        }
    }

    fn count_nested(&mut self, kind: &DataType, value: &Value<'_>) {
        match (kind, value) {
            (DataType::Struct(columns), Value::Struct(_, values)) => {
                self.count(columns.list(), values);
            }
            (DataType::List(element), Value::List(values)) => {
                for value in values {
                    self.count_nested(&element.kind, value);
                }
            }
            (DataType::Map(entry), Value::Map(entries)) => {
                for [_, value] in entries {
                    self.count_nested(&entry[1].kind, value);
                }
            }
            _ => {}
        }
    }

    /// Such as `customer.country (490 rows)`, for each column that has stopped getting values.
    pub(super) fn stopped(&self) -> Vec<String> {
        let mut found = Vec::new();
        for gap in &self.0 {
            let Gap { column, rows, .. } = gap;
            let has_stopped = match gap.longest {
                Some(longest) => *rows >= GAP_FACTOR * (longest + 1),
                None => gap.is_mapped,
            };
            if has_stopped {
                let unit = if *rows == 1 { "row" } else { "rows" };
                found.push(format!("{column} ({rows} {unit})"));
            }
            let nested = gap.fields.stopped().into_iter();
            found.extend(nested.map(|field| format!("{column}.{field}")));
        }
        found
    }
}
