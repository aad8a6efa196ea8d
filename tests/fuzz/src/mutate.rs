//! Changes inputs: their bytes, or one value of a JSON document.

use fastrand::Rng;
use serde_json::{Value, json};

const INPUT_BYTES_MAX: usize = 32 << 10;
/// Numbers at which integers and floats end, and characters that end a byte offset or a string.
const TEXTS: [&str; 16] = [
    "0",
    "-1",
    "65536",
    "4294967296",
    "9223372036854775807",
    "-9223372036854775808",
    "18446744073709551615",
    "340282366920938463463374607431768211456",
    "1e308",
    "1e-400",
    "NaN",
    "é",
    "𝄞",
    "\0",
    "\\",
    "\"",
];

pub(crate) struct Mutator<'a> {
    pub rng: Rng,
    pub corpus: Vec<Vec<u8>>,
    pub words: &'a [&'a str],
}

impl Mutator<'_> {
    /// The corpus begins with `examples` valid inputs. They reach furthest into a parser, so half of the inputs start from them.
    pub(crate) fn input(&mut self, examples: usize) -> Vec<u8> {
        let among = if self.rng.bool() {
            examples
        } else {
            self.corpus.len()
        };
        let mut input = self.corpus[self.rng.usize(..among)].clone();
        for _ in 0..=self.rng.usize(..4) / 2 + self.rng.usize(..8) / 7 * 4 {
            match serde_json::from_slice::<Value>(&input) {
                Ok(mut document)
                    if (document.is_object() || document.is_array()) && self.rng.u8(..8) > 0 =>
                {
                    let value = self.descend(&mut document);
                    self.change_value(value);
                    input = document.to_string().into();
                }
                _ => self.change_bytes(&mut input),
            }
            input.truncate(INPUT_BYTES_MAX);
        }
        input
    }

    fn word(&mut self) -> Vec<u8> {
        let words = if self.words.is_empty() || self.rng.u8(..3) == 0 {
            &TEXTS
        } else {
            self.words
        };
        words[self.rng.usize(..words.len())].into()
    }

    fn other_input(&mut self) -> &[u8] {
        &self.corpus[self.rng.usize(..self.corpus.len())]
    }

    /// A random count of up to 4,096, which is as often below 64 as above.
    fn count(&mut self) -> usize {
        let bits = self.rng.u32(..=12);
        self.rng.usize(1..=1 << bits)
    }

    fn change_bytes(&mut self, bytes: &mut Vec<u8>) {
        let start = self.rng.usize(..=bytes.len());
        let mut end = bytes.len().min(start + (1 << self.rng.u32(..5)));
        let old = bytes[start..end].to_vec();
        let new = match self.rng.u8(..10) {
            0 => old.iter().map(|_| self.rng.u8(..)).collect(),
            1 => vec![[0, 0x7f, 0x80, 0xff][self.rng.usize(..4)]; old.len()],
            2 => {
                end = end.min(start + 1);
                let step = [1, 2, 16, 128, 255][self.rng.usize(..5)];
                old.first()
                    .map(|byte| byte.wrapping_add(step))
                    .into_iter()
                    .collect()
            }
            3 => Vec::new(),
            4 => old.repeat(self.count()),
            5 => self.word(),
            6 | 7 => {
                end = start;
                let count = if self.rng.bool() { 1 } else { self.count() };
                self.word().repeat(count)
            }
            8 => {
                end = bytes.len();
                let from = self.rng.usize(..=start);
                self.other_input().get(from..).unwrap_or_default().to_vec()
            }
            _ => {
                end = bytes.len();
                Vec::new()
            }
        };
        bytes.splice(start..end, new);
    }

    /// Selects a random value within a document, which may be the whole document.
    fn descend<'v>(&mut self, mut value: &'v mut Value) -> &'v mut Value {
        loop {
            let length = value
                .as_array()
                .map(Vec::len)
                .or(value.as_object().map(serde_json::Map::len));
            let Some(children @ 1..) = length.filter(|_| self.rng.u8(..6) > 0) else {
                return value;
            };
            let child = self.rng.usize(..children);
            value = match value {
                Value::Object(members) => members.values_mut().nth(child).expect("counted"),
                list => &mut list[child],
            };
        }
    }

    fn change_value(&mut self, value: &mut Value) {
        let word = String::from_utf8_lossy(&self.word()).into_owned();
        let mut other: Value = serde_json::from_slice(self.other_input()).unwrap_or_default();
        let other = self.descend(&mut other).take();
        match (self.rng.u8(..8), &mut *value) {
            (0..5, Value::String(text)) => {
                let mut bytes = std::mem::take(text).into_bytes();
                self.change_bytes(&mut bytes);
                *text = String::from_utf8_lossy(&bytes).into_owned();
            }
            (0..3, Value::Array(elements)) => {
                let element = elements.first().cloned().unwrap_or(other);
                let most = INPUT_BYTES_MAX / 2 / element.to_string().len();
                elements.resize(self.count().min(most), element);
            }
            (0..2, Value::Object(members)) => match other {
                Value::Object(others) => members.extend(others),
                other => drop(members.insert(word, other)),
            },
            (2..4, Value::Object(members)) => members.retain(|_, _| self.rng.u8(..4) > 0),
            (0..6, _) => *value = other,
            (6, _) => *value = serde_json::from_str(&word).unwrap_or_else(|_| word.into()),
            _ => {
                let kind = self.rng.u8(..3);
                for _ in 0..self.count().min(70) {
                    let inner = value.take();
                    *value = match kind {
                        0 => json!([inner]),
                        1 => json!({ "L": [inner] }),
                        _ => json!({ word.as_str(): inner }),
                    };
                }
            }
        }
    }
}
