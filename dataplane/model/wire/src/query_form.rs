//! Reads the form that is the body of a request in AWS's Query protocol.

use std::collections::BTreeMap;

use serde_json::Value;

/// `MetricData.member.1.Dimensions.member.1.Name` has seven parts.
const DEPTH_MAX: usize = 10;
/// A member takes up to 1 KiB of memory. The largest request that CloudWatch accepts has about 30,000.
const MEMBERS_MAX: usize = 50_000;

/// A form that would take too much memory as a document.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("The request has more than {MEMBERS_MAX} members.")]
pub(crate) struct TooManyMembers;

/// The value of the first field with this name.
pub(crate) fn field(body: &[u8], name: &str) -> Option<String> {
    let value = body.split(|&byte| byte == b'&').find(|field| {
        let rest = field.strip_prefix(name.as_bytes());
        rest.is_some_and(|rest| rest.starts_with(b"="))
    })?;
    let (_, value) = form_urlencoded::parse(value).next()?;
    Some(value.into_owned())
}

/// Converts fields such as `MetricData.member.1.MetricName=Time` to a document:
/// `{"MetricData": [{"MetricName": "Time"}]}`. Ignores fields that are nested too deeply.
pub(crate) fn document(body: &[u8]) -> Result<Value, TooManyMembers> {
    let mut root = Node::default();
    let mut members = 0;
    for (name, value) in form_urlencoded::parse(body) {
        if name.split('.').nth(DEPTH_MAX).is_some() {
            continue;
        }
        let mut node = &mut root;
        for member in name.split('.') {
            node = node.members.entry(member.to_owned()).or_insert_with(|| {
                members += 1;
                Node::default()
            });
        }
        node.text = Some(value.into_owned());
        if members > MEMBERS_MAX {
            return Err(TooManyMembers);
        }
    }
    Ok(root.into_value())
}

/// A node of a form whose field names are paths.
#[derive(Default)]
struct Node {
    text: Option<String>,
    members: BTreeMap<String, Node>,
}

impl Node {
    fn into_value(mut self) -> Value {
        if let Some(list) = self.members.remove("member") {
            let mut items: Vec<_> = list.members.into_iter().collect();
            items.sort_by_key(|(number, _)| number.parse::<u64>().unwrap_or(u64::MAX));
            return items
                .into_iter()
                .map(|(_, item)| item.into_value())
                .collect();
        }
        if let Some(text) = self.text {
            return text.into();
        }
        let members = self.members.into_iter();
        members
            .map(|(name, member)| (name, member.into_value()))
            .collect::<serde_json::Map<_, _>>()
            .into()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn fields_become_a_document() {
        let form = b"A=1&L.member.2.X=b&L.member.10.X=c&L.member.1.X=a+%26&L.member.1.V.member.1=7";
        let expected = json!({"A": "1", "L": [{"X": "a &", "V": ["7"]}, {"X": "b"}, {"X": "c"}]});
        assert_eq!(document(form), Ok(expected));
        let deep = format!("{}=1", "a.".repeat(100_000));
        assert_eq!(document(deep.as_bytes()), Ok(json!({})));
    }

    #[test]
    fn the_members_of_a_document_are_limited() {
        let fields: Vec<_> = (0..6_000).map(|it| format!("{it}.........=")).collect();
        assert_eq!(document(fields.join("&").as_bytes()), Err(TooManyMembers));
    }

    #[test]
    fn a_field_is_found_by_its_whole_name() {
        let form = b"Actions=1&Action=Put%20Data&Action=2";
        assert_eq!(field(form, "Action").as_deref(), Some("Put Data"));
        assert_eq!(field(form, "Version"), None);
    }
}
