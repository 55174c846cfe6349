//! An upper bound on the attributes of any one tag. lol_html allocates for each, and neither counts nor reports that.
//!
//! Whether a `<` starts a tag depends on its context, so this follows HTML's tokenizer from every `<` at once.

#[derive(Clone, Copy, PartialEq)]
enum State {
    Open,
    TagName,
    BeforeName,
    Name,
    AfterName,
    BeforeValue,
    Unquoted,
    Quoted(u8),
}

impl State {
    /// `None` at the end of the tag.
    fn next(self, byte: u8) -> Option<Self> {
        let is_space = byte.is_ascii_whitespace();
        Some(match (self, byte) {
            (Self::Quoted(quote), _) if quote == byte => Self::BeforeName,
            (Self::Quoted(_), _) | (Self::Open, b'/') => self,
            (Self::Open, _) if byte.is_ascii_alphabetic() => Self::TagName,
            (Self::Open, _) | (_, b'>') => return None,
            (Self::BeforeValue, b'"' | b'\'') => Self::Quoted(byte),
            (Self::BeforeValue, _) if is_space => self,
            (Self::Name | Self::AfterName, _) if is_space => Self::AfterName,
            _ if is_space => Self::BeforeName,
            (Self::BeforeValue | Self::Unquoted, _) => Self::Unquoted,
            (_, b'/') => Self::BeforeName,
            (Self::Name | Self::AfterName, b'=') => Self::BeforeValue,
            (Self::TagName, _) => self,
            _ => Self::Name,
        })
    }
}

#[derive(Default)]
pub(super) struct AttributeCount {
    /// The possible tags, each with its attributes so far.
    tags: Vec<(State, usize)>,
    pub(super) most: usize,
}

impl AttributeCount {
    pub(super) fn read(&mut self, input: &[u8]) {
        for &byte in input {
            self.tags.retain_mut(|(state, count)| {
                let Some(next) = state.next(byte) else {
                    return false;
                };
                *count += usize::from(next == State::Name && *state != State::Name);
                *state = next;
                self.most = self.most.max(*count);
                true
            });
            if byte == b'<' {
                self.merge();
                self.tags.push((State::Open, 0));
            }
        }
    }

    /// Tags in the same state have the same future, so the list stays short.
    fn merge(&mut self) {
        for index in (1..self.tags.len()).rev() {
            let (state, count) = self.tags[index];
            if let Some((_, other)) = self.tags[..index].iter_mut().find(|(it, _)| *it == state) {
                *other = count.max(*other);
                self.tags.swap_remove(index);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use lol_html::{RewriteStrSettings, element, rewrite_str};
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    fn count(html: &str) -> usize {
        let mut count = AttributeCount::default();
        count.read(html.as_bytes());
        count.most
    }

    #[test]
    fn values_text_and_comments_do_not_count() {
        assert_eq!(
            count(r#"<p a='{"b": "c d"}' e="f g h">i j k<!-- l m n -->"#),
            2
        );
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 512, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn no_tag_has_more_attributes(html in r#"(<a| b| |=|=|'|"|/|c|>|<!--|-->){0,40}>"#) {
            let mut most = 0;
            let settings = RewriteStrSettings::new().append_element_content_handler(element!("*", |tag| {
                most = most.max(tag.attributes().len());
                Ok(())
            }));
            rewrite_str(&html, settings).unwrap();
            prop_assert!(count(&html) >= most);
        }
    }
}
