//! A mutation fuzzer for ordinary tests. It needs no instrumented build: an input joins the corpus if the parser says something new
//! about it, such as another error. `README.md` has the commands.

mod mutate;

use std::collections::HashSet;
use std::fmt::Debug;
use std::fs::File;
use std::hash::{BuildHasher as _, RandomState};
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use fastrand::Rng;

use crate::mutate::Mutator;

/// The inputs of a run without `ANABRANCH_FUZZ_SECONDS`. They are the same each time.
const SHORT_RUN_INPUTS: usize = 400;
const CORPUS_MAX: usize = 4000;
/// An outcome is known by its first words.
const OUTCOME_WORDS: usize = 24;
/// What one input may cost in a long run. The time allows for a build without optimisation on a busy machine.
const TIME_MAX: Duration = Duration::from_secs(20);
const MEMORY_KIB_MAX: u64 = 64 << 10;

/// Calls `parse` with `examples` and with mutations of them. `words` are inserted into the inputs.
///
/// Fails if `parse` panics, and in a long run also if an input takes too much time or memory.
pub fn fuzz<T: Debug>(
    examples: impl IntoIterator<Item = impl AsRef<[u8]>>,
    words: &[&str],
    mut parse: impl FnMut(&[u8]) -> T,
) {
    let number = |name| Some(env::var(name).ok()?.parse::<u64>().expect(name));
    let duration = number("ANABRANCH_FUZZ_SECONDS").map(Duration::from_secs);
    let random = duration.map(|_| RandomState::new().hash_one(0));
    let seed = number("ANABRANCH_SEED").or(random).unwrap_or(0);
    println!("ANABRANCH_SEED={seed}");
    let mut mutator = Mutator {
        rng: Rng::with_seed(seed),
        corpus: examples
            .into_iter()
            .map(|example| example.as_ref().to_vec())
            .collect(),
        words,
    };
    let examples = mutator.corpus.len();
    let watchdog = duration.map(|_| Watchdog::start());
    let mut outcomes = HashSet::new();
    let started = Instant::now();
    let mut inputs = 0;
    while duration.map_or(inputs < examples + SHORT_RUN_INPUTS, |duration| {
        started.elapsed() < duration
    }) {
        let input = if inputs < examples {
            mutator.corpus[inputs].clone()
        } else {
            mutator.input(examples)
        };
        let running = Running(&input);
        let outcome = match &watchdog {
            Some(watchdog) => watchdog.watch(&input, || parse(&input)),
            None => parse(&input),
        };
        drop(running);
        if outcomes.len() < CORPUS_MAX && outcomes.insert(own_words(&outcome, &input)) {
            mutator.corpus.push(input);
        }
        inputs += 1;
    }
    println!("{inputs} inputs, {} outcomes", outcomes.len());
    assert!(
        outcomes.len() > 1,
        "all inputs have the same outcome: are the examples valid?"
    );
}

/// The bytes of a golden file. `path` starts at the crate that is tested.
pub fn golden(path: &str) -> Vec<u8> {
    let text = fs::read_to_string(path).expect(path);
    let digits: Vec<_> = text
        .chars()
        .filter_map(|character| character.to_digit(16))
        .collect();
    let bytes = digits
        .chunks(2)
        .map(|pair| u8::try_from(pair[0] * 16 + pair[1]));
    bytes
        .collect::<Result<_, _>>()
        .expect("two digits are a byte")
}

/// The words in an outcome that do not come from its input.
fn own_words(outcome: &impl Debug, input: &[u8]) -> Vec<u8> {
    let is_separator = |byte: &u8| !byte.is_ascii_alphabetic();
    let given: HashSet<_> = input.split(is_separator).collect();
    let text = format!("{outcome:?}");
    let words = text.as_bytes().split(is_separator);
    let own = words.filter(|word| word.len() > 1 && !given.contains(word));
    own.take(OUTCOME_WORDS).flatten().copied().collect()
}

/// Prints the input at a panic.
struct Running<'a>(&'a [u8]);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        if thread::panicking() {
            println!("input: b\"{}\"", self.0.escape_ascii());
        }
    }
}

/// Ends the process if an input hangs. The input is in a file, which also outlives a stack overflow.
struct Watchdog {
    progress: Sender<()>,
    path: PathBuf,
    file: File,
}

impl Watchdog {
    fn start() -> Self {
        let test = thread::current()
            .name()
            .unwrap_or_default()
            .replace("::", "-");
        let path = env::temp_dir().join(format!("anabranch-{}-{test}", std::process::id()));
        println!("the current input is in {}", path.display());
        let file = File::create(&path).expect("the temporary folder is writable");
        let (progress, progressed) = channel();
        thread::spawn(move || {
            let ended =
                std::iter::repeat_with(|| progressed.recv_timeout(TIME_MAX)).find_map(Result::err);
            if ended == Some(RecvTimeoutError::Timeout) {
                eprintln!("{test}: an input took more than {TIME_MAX:?}");
                std::process::abort();
            }
        });
        Self {
            progress,
            path,
            file,
        }
    }

    fn watch<T>(&self, input: &[u8], parse: impl FnOnce() -> T) -> T {
        // Writing the file from scratch would wait for the disk.
        let written = self.file.write_all_at(input, 0);
        written
            .and_then(|()| self.file.set_len(input.len().max(1) as u64))
            .expect("the file is writable");
        self.progress.send(()).expect("the watchdog runs");
        let before = peak_memory_kib();
        let outcome = parse();
        let grown = peak_memory_kib().saturating_sub(before);
        assert!(grown <= MEMORY_KIB_MAX, "an input took {grown} KiB");
        outcome
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        if !thread::panicking() {
            let _ = fs::remove_file(&self.path);
        }
    }
}

/// Zero on systems other than Linux.
fn peak_memory_kib() -> u64 {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    peak.and_then(|value| value.split_whitespace().next()?.parse().ok())
        .unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "too deep")]
    fn deep_nesting_inside_a_json_string_is_found() {
        fuzz([r#"{"e":"(a)"}"#], &["("], |input| {
            let document = serde_json::from_slice::<serde_json::Value>(input).ok()?;
            let depth = document["e"].as_str()?.matches('(').count();
            assert!(depth < 200, "too deep");
            Some(())
        });
    }
}
