//! Recognizes what Debezium writes for a large value that an update has not changed, and PostgreSQL has not logged.
//!
//! Source: `UnchangedToastedPlaceholder` in Debezium's connector for PostgreSQL.

use crate::json::{Kind, Node};

const TEXT: &str = "__debezium_unavailable_value";
const BASE64: &str = "X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ==";
const HSTORE: &str = r#"{"__debezium_unavailable_value":"__debezium_unavailable_value"}"#;
/// The UUID of version 3 that Java makes of the text.
const UUID: &str = "b68a35a7-17ad-35b3-af2a-ae46edb4545a";

pub(super) fn is_placeholder(node: Node<'_>) -> bool {
    let is_one_of =
        |node: Node<'_>, forms: [&str; 3]| node.text().is_some_and(|text| forms.contains(&&*text));
    match node.kind() {
        Kind::String => is_one_of(node, [TEXT, BASE64, HSTORE]),
        Kind::Object => node.fields().map(|(name, _)| name).eq([TEXT]),
        Kind::List => {
            let is_text = |element| is_one_of(element, [TEXT, BASE64, UUID]);
            // An array of integers or dates has the bytes of the text.
            let bytes = node
                .elements()
                .map(|element| element.raw().parse::<u8>().ok());
            node.elements().map(is_text).eq([true]) || bytes.eq(TEXT.bytes().map(Some))
        }
        _ => false,
    }
}
