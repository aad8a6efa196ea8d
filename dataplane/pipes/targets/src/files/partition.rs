//! Finds the folder of a record, in the form that Hive, Athena, Spark and DuckDB read: `country=de/year=2026/`. Pure.

use std::borrow::Cow;
use std::fmt::Write as _;

use anabranch_crds::pipe::{ColumnSource, Mapping, Period, S3Target};
use anabranch_pipes_records::json::Kind;
use anabranch_pipes_records::mapping::{DataType, Found, Source, event_time};
use anabranch_pipes_records::{RecordError, UserRecord};
use jiff::civil::DateTime;
use serde_json::Value;

/// Hive's name for the folder of records without the field.
const MISSING: &str = "__HIVE_DEFAULT_PARTITION__";
/// The limit of stores that keep their objects in a file system.
const NAME_BYTES_MAX: usize = 255;
const PERIODS: [&str; 4] = ["year", "month", "day", "hour"];
/// Starts the names of the default folders, because many records have a field such as `year`.
const ARRIVAL: &str = "arrival_";

/// Applies `partitionBy` and `partitionByTime`.
#[derive(Debug)]
pub(super) struct Partitioner {
    fields: Vec<FieldFolder>,
    time: Option<TimeFolders>,
    /// The most bytes of the folders of all fields together.
    bytes_max: usize,
    /// See `guards_fields` of [`anabranch_pipe_api::pipe_state::PipeLease`].
    guards_fields: bool,
}

#[derive(Debug)]
struct FieldFolder {
    name: String,
    source: Source,
}

#[derive(Debug)]
struct TimeFolders {
    /// Without a source, the time of arrival counts.
    source: Option<Source>,
    /// One folder for each period, from the year on. Each has the source of the field with its name.
    folders: Vec<FieldFolder>,
}

/// Where a record goes. It is cheaper to compare than the text of its folder.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Partition {
    fields: String,
    /// Year, month, day and hour, as far as the period goes.
    time: Option<[i16; 4]>,
}

impl Partitioner {
    pub(super) fn new(
        settings: &S3Target,
        mapping: &Mapping,
        bytes_max: usize,
        guards_fields: bool,
    ) -> Self {
        let field = ColumnSource::default();
        let source = |name: &String| Source::new(name, mapping.get(name).unwrap_or(&field));
        let folder = |name: String| FieldFolder {
            source: source(&name),
            name,
        };
        let periods = |prefix: &str, period| {
            let depth = match period {
                Period::Year => 1,
                Period::Month => 2,
                Period::Day => 3,
                Period::Hour => 4,
            };
            let names = PERIODS[..depth].iter();
            names
                .map(|name| folder(format!("{prefix}{name}")))
                .collect()
        };
        let time = match &settings.partition_by_time {
            Some(time) => Some(TimeFolders {
                source: time.field.as_ref().map(source),
                folders: periods("", time.period),
            }),
            None if settings.partition_by.is_empty() => Some(TimeFolders {
                source: None,
                folders: periods(if guards_fields { ARRIVAL } else { "" }, Period::Hour),
            }),
            None => None,
        };
        Self {
            fields: settings.partition_by.iter().cloned().map(folder).collect(),
            time,
            bytes_max,
            guards_fields,
        }
    }

    /// Rejects a record without a folder, and one whose folder would give a field another value: readers take each folder for a
    /// column. `is_column` says whether the files show readers the field with a name.
    pub(super) fn check(
        &self,
        record: &UserRecord,
        is_column: impl Fn(&str) -> bool,
    ) -> Result<(), RecordError> {
        let partition = self.partition(record)?;
        if !self.guards_fields {
            return Ok(());
        }
        let check = |folder: &FieldFolder, is_same: &dyn Fn(&str) -> bool| {
            if !is_column(&folder.name) {
                return Ok(());
            }
            let own = folder.field_in(record)?;
            if own.is_empty() || is_same(&own) {
                return Ok(());
            }
            let field = folder.name.clone();
            Err(RecordError::HiddenByFolder { field })
        };

        for folder in &self.fields {
            if let Some(returned) = folder.returned_for(record) {
                check(folder, &|own| own == returned)?;
            }
            // Spark cannot read a folder without a value, and all readers show that of missing values as NULL.
            if is_column(&folder.name) && folder.is_empty_text_in(record) {
                let field = folder.name.clone();
                return Err(RecordError::HiddenByFolder { field });
            }
        }
        for (index, folder) in self.time_folders().iter().enumerate() {
            let time = partition.time;
            check(folder, &|own| {
                time.is_some_and(|time| own.parse() == Ok(time[index]))
            })?;
        }
        Ok(())
    }

    pub(super) fn partition(&self, record: &UserRecord) -> Result<Partition, RecordError> {
        let mut fields = String::new();
        for folder in &self.fields {
            let name = &folder.name;
            let value = match folder.returned_for(record) {
                Some(returned) if self.guards_fields => returned.into(),
                returned => match folder.field_in(record)? {
                    own if own.is_empty() => returned.unwrap_or_default().into(),
                    own => own,
                },
            };
            let start = fields.len();
            escape(name, &mut fields);
            fields.push('=');
            if self.guards_fields && value == MISSING {
                // Readers look for this word before they decode the name.
                fields.push_str(&MISSING.replacen('_', "%5F", 1));
            } else {
                escape(if value.is_empty() { MISSING } else { &value }, &mut fields);
            }
            if fields.len() - start > NAME_BYTES_MAX || fields.len() >= self.bytes_max {
                let field = name.clone();
                return Err(RecordError::LongPartition { field });
            }
            fields.push('/');
        }
        let time = match self.time.as_ref().map(|time| &time.source) {
            Some(Some(Source::Field(path, notation))) => {
                event_time(record, Some(path), notation.unit)?
            }
            Some(_) => event_time(record, None, None)?,
            None => None,
        };
        let time = time.map(|time| self.truncate(time));
        Ok(Partition { fields, time })
    }

    /// The folder of a partition, with a slash at its end.
    pub(super) fn folder(&self, partition: &Partition) -> String {
        let mut folder = partition.fields.clone();
        for (index, FieldFolder { name, .. }) in self.time_folders().iter().enumerate() {
            let written = match partition.time {
                Some([year, ..]) if index == 0 => write!(folder, "{name}={year:04}/"),
                Some(time) => write!(folder, "{name}={:02}/", time[index]),
                None => write!(folder, "{name}={MISSING}/"),
            };
            written.expect("a string takes everything");
        }
        folder
    }

    /// The folder in an unversioned plan, which knows only top-level fields with exactly the name.
    pub(super) fn unversioned_folder(&self, record: &UserRecord) -> Result<String, RecordError> {
        if self.fields.is_empty() {
            return Ok(self.folder(&self.partition(record)?));
        }
        let data: Value = (!record.is_decoded)
            .then(|| serde_json::from_slice(record.data.as_ref()))
            .and_then(Result::ok)
            .unwrap_or_default();
        let mut folder = String::new();
        for FieldFolder { name, .. } in &self.fields {
            let value = match &data[name] {
                Value::Null => String::new(),
                Value::String(text) => text.clone(),
                value => value.to_string(),
            };
            folder.extend([name, "="]);
            escape(if value.is_empty() { MISSING } else { &value }, &mut folder);
            folder.push('/');
        }
        Ok(folder)
    }

    fn time_folders(&self) -> &[FieldFolder] {
        self.time.as_ref().map_or(&[], |time| &time.folders)
    }

    fn truncate(&self, time: DateTime) -> [i16; 4] {
        let mut parts = [
            time.year(),
            time.month().into(),
            time.day().into(),
            time.hour().into(),
        ];
        parts[self.time_folders().len()..].fill(0);
        parts
    }
}

impl FieldFolder {
    fn field_in<'a>(&self, record: &'a UserRecord) -> Result<Cow<'a, str>, RecordError> {
        value(&self.name, self.source.find(record, record.json().ok()))
    }

    fn is_empty_text_in(&self, record: &UserRecord) -> bool {
        match self.source.find(record, record.json().ok()) {
            Found::Node(node) => node.kind() == Kind::String && node.text().as_deref() == Some(""),
            _ => false,
        }
    }

    /// The value that a transformation has returned for this folder.
    fn returned_for<'a>(&self, record: &'a UserRecord) -> Option<&'a str> {
        let values = record.folder_values.as_ref()?;
        values.get(&self.name).map(String::as_str)
    }
}

/// The text of a value in the name of a folder. It is empty for a missing value.
fn value<'a>(name: &str, found: Found<'a>) -> Result<Cow<'a, str>, RecordError> {
    Ok(match found {
        Found::Nothing => Cow::Borrowed(""),
        Found::Node(node) => match node.kind() {
            Kind::Null => Cow::Borrowed(""),
            Kind::String => node
                .text()
                .ok_or_else(|| RecordError::misfit(name, node.raw(), &DataType::Text))?,
            _ => node.line(),
        },
        Found::Text(text) => text,
        Found::Time(time) => time.date().to_string().into(),
        Found::Data(record) => String::from_utf8_lossy(record.data.as_ref()),
    })
}

/// Escapes characters with a meaning in paths, as Hive does.
fn escape(text: &str, output: &mut String) {
    for letter in text.chars() {
        if letter.is_ascii_control() || "\"#%'*/:=?\\{}[]^".contains(letter) {
            write!(output, "%{:02X}", u32::from(letter)).expect("a string takes everything");
        } else {
            output.push(letter);
        }
    }
}
