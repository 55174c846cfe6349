//! Random inputs.

use orama_tests::Rng;
use serde_json::{Value, json};

pub(super) const ITEMS_TABLE: &str = "CREATE TABLE items \
    (id INTEGER PRIMARY KEY, name TEXT, email TEXT, price REAL, stock INTEGER, note TEXT)";

pub(super) struct Inputs(Rng);

pub(super) struct Item {
    pub(super) name: String,
    pub(super) email: String,
    pub(super) price: f64,
    pub(super) stock: i64,
    pub(super) note: Option<String>,
}

impl Item {
    pub(super) fn values(&self, id: usize) -> Value {
        json!([id, self.name, self.email, self.price, self.stock, self.note])
    }
}

impl Inputs {
    pub(super) fn new(seed: u64) -> Self {
        Self(Rng::new(seed))
    }

    pub(super) fn between(&mut self, least: usize, most: usize) -> usize {
        self.0.between(least as u64, most as u64) as usize
    }

    pub(super) fn bytes(&mut self, length: usize) -> Vec<u8> {
        let words = std::iter::repeat_with(|| self.0.draw().to_le_bytes());
        words.flatten().take(length).collect()
    }

    pub(super) fn letters(&mut self, length: usize) -> String {
        let letter = |byte: u8| char::from(b'a' + byte % 26);
        self.bytes(length).into_iter().map(letter).collect()
    }

    pub(super) fn word(&mut self) -> String {
        let length = self.between(3, 12);
        self.letters(length)
    }

    /// Text with as many quotes as JSON has.
    pub(super) fn document(&mut self, length: usize) -> String {
        let mut text = String::new();
        while text.len() < length {
            text += &json!({ self.word(): self.word() }).to_string();
        }
        text.truncate(length);
        text
    }

    pub(super) fn item(&mut self) -> Item {
        Item {
            name: format!("{} {}", self.word(), self.word()),
            email: format!("{}@{}.example", self.word(), self.word()),
            price: self.between(1, 1_000_000) as f64 / 100.0,
            stock: self.between(0, 100_000) as i64 - 1000,
            note: (self.between(0, 3) == 0).then(|| format!("\"{}\", é", self.word())),
        }
    }
}
