//! Golden tests: compares stored and wire formats with bytes that an earlier build wrote.
//!
//! A file `src/golden/NAME.txt` has a line `sample hex` for each record. This build must write exactly those bytes, and
//! must re-encode them unchanged after decoding, so adding, moving or retyping a field fails the test. Such a change
//! needs a new record version and new samples under new names. The old samples stay for as long as the old version is
//! still read.
//!
//! `ORAMA_GOLDEN=write cargo test -p CRATE golden` adds the missing samples. It never replaces a sample: change or
//! remove a line by hand, and only if no released build ever wrote it.
//!
//! The tests of several crates use this file, each with its own `src/golden`.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fmt::Write as _;
use std::mem::{self, Discriminant};
use std::path::PathBuf;

use serde::de::value::Error;
use serde::de::{DeserializeOwned, Deserializer, Error as _, Visitor};

/// An explanation for a failed test.
const ADVICE: &str = "Earlier builds and their files use the old format. \
    An intended change needs a new version: see the head of proto/src/golden.rs.";

/// A file of samples. Dropping it checks that every line of it was used.
pub(crate) struct Golden {
    path: PathBuf,
    lines: BTreeMap<String, String>,
    seen: BTreeSet<String>,
    write: bool,
}

impl Golden {
    /// The file `src/golden/NAME.txt` of the crate under test.
    pub(crate) fn open(name: &str) -> Self {
        let path = PathBuf::from(env!("CARGO_MANIFEST_DIR"))
            .join("src/golden")
            .join(format!("{name}.txt"));
        let text = std::fs::read_to_string(&path).unwrap_or_default();
        let line = |line: &str| line.split_once(' ').map(|(n, h)| (n.into(), h.into()));
        Self {
            lines: text.lines().filter_map(line).collect(),
            seen: BTreeSet::new(),
            write: std::env::var("ORAMA_GOLDEN").is_ok_and(|value| value == "write"),
            path,
        }
    }

    /// The bytes of a sample. If the sample does not exist yet, the result of `make` is stored as the sample.
    pub(crate) fn stored(&mut self, sample: &str, make: impl FnOnce() -> Vec<u8>) -> Vec<u8> {
        assert!(self.seen.insert(sample.into()), "{sample} is checked twice");
        if self.write && !self.lines.contains_key(sample) {
            self.lines.insert(sample.into(), hex(&make()));
        }
        let line = self.lines.get(sample).unwrap_or_else(|| {
            panic!(
                "{sample} is not in {}. A new sample is added by ORAMA_GOLDEN=write.",
                self.path.display()
            )
        });
        let byte = |at: usize| u8::from_str_radix(&line[at..at + 2], 16).unwrap();
        (0..line.len()).step_by(2).map(byte).collect()
    }

    /// Checks that `written` equals the sample, and that `reencode` reads the sample and writes the same bytes.
    pub(crate) fn holds(
        &mut self,
        sample: &str,
        written: &[u8],
        reencode: impl FnOnce(&[u8]) -> Vec<u8>,
    ) {
        let stored = self.stored(sample, || written.to_vec());
        let file = self.path.display();
        // Shown if decoding panics, since the panic does not name the sample.
        println!("{sample} of {file}");
        let assert_matches = |actual: &[u8], action: &str| {
            assert_eq!(
                hex(actual),
                hex(&stored),
                "{sample} of {file} is {action} differently. {ADVICE}"
            );
        };
        assert_matches(written, "written");
        assert_matches(&reencode(&stored), "read");
    }
}

impl Drop for Golden {
    fn drop(&mut self) {
        if std::thread::panicking() {
            return;
        }
        let unseen: Vec<_> = self
            .lines
            .keys()
            .filter(|n| !self.seen.contains(*n))
            .collect();
        assert!(
            unseen.is_empty(),
            "{}: no test checks {unseen:?}. {ADVICE}",
            self.path.display()
        );
        if self.write {
            let lines = self
                .lines
                .iter()
                .map(|(name, hex)| format!("{name} {hex}\n"));
            std::fs::write(&self.path, lines.collect::<String>()).unwrap();
        }
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}

/// Checks that there is a sample of every variant of `T`, so that a new one is not forgotten.
pub(crate) fn has_every_variant<'a, T>(samples: impl IntoIterator<Item = &'a T>)
where
    T: DeserializeOwned + 'a,
{
    let covered: HashSet<Discriminant<T>> = samples.into_iter().map(mem::discriminant).collect();
    let mut known: &[&str] = &[];
    let _ = T::deserialize(Variants(&mut known));
    assert_eq!(
        covered.len(),
        known.len(),
        "there are samples of {} variants of {}, which has {known:?}",
        covered.len(),
        std::any::type_name::<T>()
    );
}

/// A deserializer that finds the names of an enum's variants.
struct Variants<'a>(&'a mut &'static [&'static str]);

impl<'de> Deserializer<'de> for Variants<'_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(Error::custom("no enum"))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        _: V,
    ) -> Result<V::Value, Error> {
        *self.0 = variants;
        Err(Error::custom("learnt"))
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf
        option unit unit_struct newtype_struct seq tuple tuple_struct map struct identifier
        ignored_any
    }
}
