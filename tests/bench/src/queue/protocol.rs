//! The requests and responses of a queue, in the protocols of Kinesis and of SQS.

use std::fmt::Write as _;

use anabranch_wire::{Action, Codec};
use clap::ValueEnum;
use memchr::memmem;
use serde_json::{Value, json};

use crate::http1::Response;
use crate::request::Prepared;
use crate::response::{error_type, texts};

/// The most records of one call, in Kinesis and in SQS.
pub(super) const BATCH_RECORDS: u64 = 10;

/// Longer than a run, so that a second delivery of a record is an error of the server.
pub(super) const VISIBILITY_SECONDS: i32 = 3600;

const WAIT_SECONDS: i32 = 1;

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Protocol {
    /// A queue on a Kinesis stream
    Kinesis,
    /// SQS with JSON, as current SDKs use it
    Sqs,
    /// SQS with forms and XML, for older servers
    SqsQuery,
}

/// The response to a batch.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct BatchResult<'a> {
    /// The number of successful entries.
    pub successful: u64,
    /// The error codes of the other entries.
    pub codes: Vec<&'a str>,
}

impl Protocol {
    /// The text of each member with this name, without unescaping.
    pub(super) fn texts<'a>(self, body: &'a [u8], name: &str) -> Vec<&'a str> {
        if self != Self::SqsQuery {
            return texts(Codec::Json, body, name);
        }
        let tag = format!("<{name}>");
        let text = |at: usize| {
            let rest = &body[at + tag.len()..];
            std::str::from_utf8(&rest[..memchr::memchr(b'<', rest)?]).ok()
        };
        memmem::find_iter(body, &tag).filter_map(text).collect()
    }

    /// The body of a successful response, or the type of the error.
    pub(super) fn body<'a>(self, response: &Response<'a>) -> Result<&'a [u8], String> {
        if response.status == 200 {
            return Ok(response.body);
        }
        let kind = match self {
            Self::SqsQuery => self.texts(response.body, "Code").pop(),
            Self::Kinesis | Self::Sqs => error_type(Codec::Json, response.body),
        };
        Err(kind.map_or_else(|| format!("HTTP {}", response.status), str::to_owned))
    }

    /// The IDs of received records.
    pub(super) fn record_ids(self, body: &[u8]) -> Vec<&str> {
        match self {
            Self::Kinesis => self.texts(body, "RecordId"),
            Self::Sqs | Self::SqsQuery => self.texts(body, "MessageId"),
        }
    }

    /// Reads the response to a batch.
    pub(super) fn entries(self, body: &[u8]) -> BatchResult<'_> {
        let (entry, code) = match self {
            Self::Kinesis => ("ReceiptHandle", "ErrorCode"),
            Self::Sqs | Self::SqsQuery => ("Id", "Code"),
        };
        let codes = self.texts(body, code);
        let successful = self.texts(body, entry).len().saturating_sub(codes.len());
        BatchResult {
            successful: successful as u64,
            codes,
        }
    }

    /// A request to SQS. `members` is an object of numbers and texts.
    fn sqs(self, operation: &str, members: &Value) -> Prepared {
        if self == Self::SqsQuery {
            Prepared::of_form(form(operation, members).into())
        } else {
            Prepared::of_sqs(operation, members.to_string().into())
        }
    }

    pub(super) fn create_sqs_queue(self, name: &str) -> Prepared {
        // Some servers ignore the visibility timeout of a receive.
        let attribute = "VisibilityTimeout";
        let value = VISIBILITY_SECONDS.to_string();
        let members = if self == Self::SqsQuery {
            json!({ "QueueName": name, "Attribute.1.Name": attribute, "Attribute.1.Value": value })
        } else {
            json!({ "QueueName": name, "Attributes": { attribute: value } })
        };
        self.sqs("CreateQueue", &members)
    }
}

/// A queue that exists.
#[derive(Debug)]
pub(super) struct Queue {
    pub protocol: Protocol,
    /// The ARN in Kinesis and the URL in SQS.
    pub address: String,
}

impl Queue {
    pub(super) fn receive(&self, limit: u64) -> Prepared {
        if self.protocol == Protocol::Kinesis {
            let input = json!({ "QueueARN": self.address, "Limit": limit, "WaitTimeSeconds": WAIT_SECONDS });
            return Prepared::new(Action::ReceiveQueueRecords, input.to_string().into());
        }
        let input = json!({ "QueueUrl": self.address, "MaxNumberOfMessages": limit, "WaitTimeSeconds": WAIT_SECONDS });
        self.protocol.sqs("ReceiveMessage", &input)
    }

    pub(super) fn acknowledge(&self, handles: &[&str]) -> Prepared {
        if self.protocol != Protocol::Kinesis {
            return self.sqs_batch("DeleteMessageBatch", "ReceiptHandle", handles);
        }
        let entries = objects(handles, |_, handle| {
            format!(r#"{{"ReceiptHandle":"{handle}"}}"#)
        });
        let body = format!(r#"{{"QueueARN":"{}","Entries":[{entries}]}}"#, self.address);
        Prepared::new(Action::AcknowledgeQueueRecords, body.into())
    }

    /// `bodies` must need no escaping in JSON.
    pub(super) fn send_to_sqs(&self, bodies: &[&str]) -> Prepared {
        self.sqs_batch("SendMessageBatch", "MessageBody", bodies)
    }

    pub(super) fn delete_from_sqs(&self) -> Prepared {
        self.protocol
            .sqs("DeleteQueue", &json!({ "QueueUrl": self.address }))
    }

    /// A batch whose entries have an ID and one more member.
    fn sqs_batch(&self, operation: &str, member: &str, values: &[&str]) -> Prepared {
        if self.protocol == Protocol::Sqs {
            let entries = objects(values, |id, value| {
                format!(r#"{{"Id":"{id}","{member}":"{value}"}}"#)
            });
            let body = format!(r#"{{"QueueUrl":"{}","Entries":[{entries}]}}"#, self.address);
            return Prepared::of_sqs(operation, body.into());
        }
        let mut body = form(operation, &json!({ "QueueUrl": self.address }));
        for (id, value) in (1..).zip(values) {
            let entry = format!("{operation}RequestEntry.{id}");
            add_field(&mut body, &format!("{entry}.Id"), &id.to_string());
            add_field(&mut body, &format!("{entry}.{member}"), value);
        }
        Prepared::of_form(body.into())
    }
}

/// The elements of a JSON array. Handles are copied as the server escaped them.
fn objects(values: &[&str], object: impl Fn(u32, &str) -> String) -> String {
    let objects: Vec<_> = (1..)
        .zip(values)
        .map(|(id, value)| object(id, value))
        .collect();
    objects.join(",")
}

fn form(operation: &str, members: &Value) -> String {
    let mut form = format!("Action={operation}&Version=2012-11-05");
    for (name, value) in members.as_object().into_iter().flatten() {
        match value {
            Value::String(text) => add_field(&mut form, name, text),
            number => add_field(&mut form, name, &number.to_string()),
        }
    }
    form
}

fn add_field(form: &mut String, name: &str, value: &str) {
    form.extend(["&", name, "="]);
    for byte in value.bytes() {
        if byte.is_ascii_alphanumeric() || byte == b'-' {
            form.push(char::from(byte));
        } else {
            write!(form, "%{byte:02X}").expect("a string takes all text");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_entries_do_not_count_in_any_protocol() {
        for (protocol, body) in [
            (
                Protocol::Kinesis,
                r#"{"Successful":[{"ReceiptHandle":"a"}],"Failed":[{"ReceiptHandle":"b","ErrorCode":"Old"}]}"#,
            ),
            (
                Protocol::Sqs,
                r#"{"Successful":[{"Id":"1","MessageId":"m"}],"Failed":[{"Id": "2","Code": "Old"}]}"#,
            ),
            (
                Protocol::SqsQuery,
                "<A><Id>1</Id><MessageId>m</MessageId></A><B><Id>2</Id><Code>Old</Code></B>",
            ),
        ] {
            assert_eq!(
                protocol.entries(body.as_bytes()),
                BatchResult {
                    successful: 1,
                    codes: vec!["Old"]
                }
            );
        }
    }

    #[test]
    fn a_form_has_numbered_entries_and_escaped_values() {
        let queue = Queue {
            protocol: Protocol::SqsQuery,
            address: "/q".to_owned(),
        };
        assert_eq!(
            queue.acknowledge(&["a#b"]).body(),
            "Action=DeleteMessageBatch&Version=2012-11-05&QueueUrl=%2Fq&DeleteMessageBatchRequestEntry.1.Id=1\
             &DeleteMessageBatchRequestEntry.1.ReceiptHandle=a%23b"
        );
    }
}
