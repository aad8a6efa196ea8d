//! Executes the operations that read several items, and limits how much they read at a time.

use std::collections::HashMap;

use anabranch_state::Values;
use anabranch_wire::dynamodb::limits::CheckedRequest;
use dynoxide::actions::{batch_get_item, query, scan, transact_get_items};
use memchr::memmem;
use serde_json::json;

use super::condition_size::{Condition, check_reads};
use super::database::run;
use super::error::{Refusal, parse};
use super::item_key::ItemKey;
use super::{Changed, Tables, read};
use crate::stored_keys;

/// The stored items that a batch or transaction reads: 16 MiB of JSON, and the attribute values in it.
const READ_BYTES_MAX: usize = 16 << 20;
const READ_VALUES_MAX: usize = 500_000;
/// The size of the first fetch for a query or scan. Dynoxide fetches all rows up to the limit before it fills a page of 1 MB.
const FETCH_BYTES: usize = 4 << 20;
/// A page ends before its filter has handled more operands. The library copies each operand for each item.
const PAGE_OPERANDS_MAX: usize = 2_000_000;

/// One attempt to fill a page of a query or scan.
struct Fetched<T> {
    page: T,
    /// The number of rows that the library has scanned for it.
    rows: usize,
}

/// The items that a batch or transaction has read so far.
#[derive(Default)]
struct ReadItems {
    bytes: usize,
    values: usize,
}

impl ReadItems {
    /// Returns whether the item is within the limits. The first one always is.
    fn add(&mut self, key: &ItemKey, values: &Values) -> bool {
        let is_first = self.bytes == 0;
        if let Some(item) = values.get(&key.stored) {
            self.bytes += item.len();
            // Counts attribute values by their opening `{"`. Strings hardly affect the count, because their quotation marks are
            // escaped.
            self.values += memmem::find_iter(item, b"{\"").count();
        }
        is_first || (self.bytes <= READ_BYTES_MAX && self.values <= READ_VALUES_MAX)
    }
}

pub(crate) fn check_transaction<'a>(
    mut keys: impl Iterator<Item = &'a ItemKey>,
    values: &Values,
) -> Result<(), Refusal> {
    let mut items = ReadItems::default();
    if keys.all(|key| items.add(key, values)) {
        return Ok(());
    }
    Err(Refusal::invalid(&format!(
        "The items of a transaction may have 16 MiB as JSON and {READ_VALUES_MAX} attribute values"
    )))
}

impl Tables {
    pub(super) fn transact_get(&self, body: &[u8], values: &Values) -> Changed {
        let request: transact_get_items::TransactGetItemsRequest = parse(body)?;
        let gets = request.transact_items.iter().map(|it| &it.get);
        let keys: Vec<_> = gets
            .filter_map(|get| self.key(&get.table_name, &get.key))
            .collect();
        check_transaction(keys.iter(), values)?;
        read(&run(transact_get_items::execute(
            &self.database.storage,
            request,
        ))?)
    }

    /// Returns the keys of the items beyond the limits as `UnprocessedKeys`.
    pub(super) fn batch_get(&self, body: &[u8], values: &Values) -> Changed {
        let mut request: batch_get_item::BatchGetItemRequest = parse(body)?;
        let mut items = ReadItems::default();
        let mut unprocessed = HashMap::new();
        request.request_items.retain(|table, get| {
            let fits = |key: &_| {
                self.key(table, key)
                    .is_none_or(|key| items.add(&key, values))
            };
            let (within, left) = std::mem::take(&mut get.keys)
                .into_iter()
                .partition::<Vec<_>, _>(fits);
            get.keys = within;
            if left.is_empty() {
                return true;
            }
            let mut rest = json!({
                "Keys": left,
                "AttributesToGet": get.attributes_to_get,
                "ConsistentRead": get.consistent_read,
                "ExpressionAttributeNames": get.expression_attribute_names,
                "ProjectionExpression": get.projection_expression,
            });
            if let Some(members) = rest.as_object_mut() {
                members.retain(|_, value| !value.is_null());
            }
            unprocessed.insert(table.clone(), rest);
            !get.keys.is_empty()
        });
        let mut output = run(batch_get_item::execute(&self.database.storage, request))?;
        output.unprocessed_keys.extend(unprocessed);
        read(&output)
    }

    pub(super) fn query(&self, body: &[u8], checked: &CheckedRequest, values: &Values) -> Changed {
        let request: query::QueryRequest = parse(body)?;
        let names = request.expression_attribute_names.as_ref();
        let filter = Condition::new(request.filter_expression.as_deref(), names);
        self.check_filter(&filter, &request.table_name, values)?;
        read(&self.page(checked, |limit| {
            let mut request: query::QueryRequest = parse(body)?;
            request.limit = limit(request.limit);
            let page = run(query::execute(&self.database.storage, request))?;
            Ok(Fetched {
                rows: page.scanned_count,
                page,
            })
        })?)
    }

    pub(super) fn scan(&self, body: &[u8], checked: &CheckedRequest, values: &Values) -> Changed {
        let request: scan::ScanRequest = parse(body)?;
        let names = request.expression_attribute_names.as_ref();
        let filter = Condition::new(request.filter_expression.as_deref(), names);
        self.check_filter(&filter, &request.table_name, values)?;
        read(&self.page(checked, |limit| {
            let mut request: scan::ScanRequest = parse(body)?;
            request.limit = limit(request.limit);
            let page = run(scan::execute(&self.database.storage, request))?;
            Ok(Fetched {
                rows: page.scanned_count,
                page,
            })
        })?)
    }

    /// Checks the filter with each large item, because a page has at least one.
    fn check_filter(
        &self,
        filter: &Condition<'_>,
        table: &str,
        values: &Values,
    ) -> Result<(), Refusal> {
        if !filter.can_exceed_with(self.sizes.get(table).item_bytes_max) {
            return Ok(());
        }
        let items = stored_keys::with_prefix(values, stored_keys::items(table));
        let mut large = items.filter(|(_, item)| filter.can_exceed_with(item.len()));
        large.try_for_each(|(_, item)| check_reads(filter.reads(item)?))
    }

    /// Fetches more and more rows until they fill a page. `fetch` gets a function that turns the request's limit into
    /// the limit of this attempt.
    fn page<T>(
        &self,
        checked: &CheckedRequest,
        fetch: impl Fn(&mut dyn FnMut(Option<usize>) -> Option<usize>) -> Result<Fetched<T>, Refusal>,
    ) -> Result<T, Refusal> {
        let sizes = checked.tables.iter().map(|table| self.sizes.get(table));
        let size = sizes.max_by_key(|size| size.bytes).unwrap_or_default();
        let stored = checked.operators * (size.item_bytes_max / 16);
        let operands =
            checked.operators + checked.operands.weight + checked.operands.bytes / 256 + stored;
        let rows_max = (PAGE_OPERANDS_MAX / (1 + operands)).max(1);

        let mut rows = (size.items.saturating_mul(FETCH_BYTES) / size.bytes.max(1)).max(1);
        loop {
            let mut is_guess = false;
            let fetched = fetch(&mut |requested| {
                let own = rows.min(rows_max);
                if own >= size.items || requested.is_some_and(|requested| requested <= own) {
                    return requested;
                }
                is_guess = rows < rows_max;
                Some(own)
            })?;
            if !is_guess || fetched.rows < rows {
                return Ok(fetched.page);
            }
            rows *= 4;
        }
    }
}
