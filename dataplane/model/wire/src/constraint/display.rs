//! Displays a refused value as AWS does: Java's `toString` in quotes.

use std::fmt::{self, Write};

use crate::typed_decode::WireValue;

/// AWS repeats a whole value. Ten of 16 MiB would take more memory than the request.
const SHOWN_BYTES_MAX: usize = 64 << 10;

/// Displays `null`, `'value'`, or nothing if the value contains record data, which AWS omits from messages.
pub(super) struct DisplayValue<'v>(pub(super) &'v WireValue<'v>);

impl fmt::Display for DisplayValue<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            WireValue::Absent => f.write_str("null"),
            value if holds_data(value) => Ok(()),
            value => {
                let mut shown = Beginning(String::new());
                let rest = write_value(&mut shown, value).map_or("...", |()| "");
                write!(f, "'{}{rest}'", shown.0)
            }
        }
    }
}

/// Fails once it has [`SHOWN_BYTES_MAX`].
struct Beginning(String);

impl Write for Beginning {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        let end = text.floor_char_boundary(SHOWN_BYTES_MAX - self.0.len());
        self.0.push_str(&text[..end]);
        if end < text.len() {
            return Err(fmt::Error);
        }
        Ok(())
    }
}

fn holds_data(value: &WireValue<'_>) -> bool {
    match value {
        WireValue::Blob(_) => true,
        WireValue::List(children) | WireValue::Structure(children) => {
            children.iter().any(holds_data)
        }
        WireValue::Map(entries) => entries.iter().any(|(_, entry)| holds_data(entry)),
        _ => false,
    }
}

fn write_value(f: &mut Beginning, value: &WireValue<'_>) -> fmt::Result {
    match value {
        WireValue::Absent => f.write_str("null"),
        WireValue::Boolean(flag) => write!(f, "{flag}"),
        WireValue::Number(number) => write!(f, "{number}"),
        WireValue::Timestamp(time) => write!(f, "{}", time.as_millis()),
        WireValue::Text(text) => f.write_str(text),
        WireValue::Blob(bytes) => write!(
            f,
            "java.nio.HeapByteBuffer[pos=0 lim={0} cap={0}]",
            bytes.len()
        ),
        WireValue::List(children) | WireValue::Structure(children) => {
            f.write_str("[")?;
            for (index, child) in children.iter().enumerate() {
                f.write_str(if index == 0 { "" } else { ", " })?;
                write_value(f, child)?;
            }
            f.write_str("]")
        }
        WireValue::Map(entries) => {
            f.write_str("{")?;
            for (index, (key, entry)) in entries.iter().enumerate() {
                write!(f, "{}{key}=", if index == 0 { "" } else { ", " })?;
                write_value(f, entry)?;
            }
            f.write_str("}")
        }
    }
}
