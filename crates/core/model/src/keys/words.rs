//! Text search for keys: matches words against parts of aliases, descriptions and tags, and against
//! the start of key ids.

use strongroom_base::{KeyId, limits};

use crate::errors::{FieldProblem, Refusal};

/// One word of a key search, in lower case.
#[derive(Clone)]
pub(super) struct SearchWord {
    /// The lower-case word to look for in keys' aliases, descriptions and tags, without a leading
    /// `alias/`.
    text: String,
    /// The word's hexadecimal digits, if it could be the start of a key id.
    digits: Option<Vec<u8>>,
}

impl SearchWord {
    /// Splits a search text into words. Refuses a text that is too long.
    pub(super) fn parse_all(field: &'static str, text: &str) -> Result<Vec<Self>, Refusal> {
        let max = limits::KEY_SEARCH_BYTES_MAX;
        if text.len() > max {
            return Err(Refusal::invalid(field, FieldProblem::TooLong { max, unit: "bytes" }));
        }
        let word = |text: &str| {
            let text = text.strip_prefix("alias/").unwrap_or(text);
            let digits = text.strip_prefix("mrk-").unwrap_or(text).chars().filter(|c| *c != '-');
            let digits = digits.map(|c| u8::try_from(c.to_digit(16)?).ok()).collect();
            Self { text: text.to_owned(), digits }
        };
        Ok(fold_case(text).split_whitespace().map(word).collect())
    }

    /// Returns whether a key may contain the word, judging by its trigrams. There can be false
    /// positives, but no false negatives.
    pub(super) fn may_match(&self, id: KeyId, trigrams: &TrigramFilter) -> bool {
        let own = id.as_bytes().iter().flat_map(|byte| [byte >> 4, byte & 15]);
        self.digits.as_ref().is_some_and(|digits| digits.iter().zip(own).all(|(a, b)| *a == b))
            || trigrams.may_contain(&self.text)
    }

    /// Returns whether the word starts the key's id, or occurs in one of its [`fold_case`] texts.
    pub(super) fn matches(&self, id: &str, texts: &[String]) -> bool {
        id.starts_with(&self.text) || texts.iter().any(|text| text.contains(&self.text))
    }
}

/// Converts text to lower case one character at a time, so that a substring stays a substring.
pub(super) fn fold_case(text: &str) -> String {
    text.chars().flat_map(char::to_lowercase).map(|c| if c == 'ς' { 'σ' } else { c }).collect()
}

/// A 192-bit Bloom filter in which every three consecutive bytes of a key's texts set one bit. With
/// 80 bytes of names, a six-letter word matches one key in 70 by chance. The hash is salted for
/// each key, so that a word can't collide with a name that all keys share.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct TrigramFilter {
    /// A byte that is mixed into the hash of each trigram, and so decides which bit it sets.
    salt: u8,
    /// The Bloom filter's bit array, in which each trigram of a key's searchable texts sets one
    /// bit.
    bits: [u8; Self::BYTES - 1],
}

impl TrigramFilter {
    /// The size of an encoded filter: one byte of salt, then 192 bits.
    pub(super) const BYTES: usize = 25;

    pub(super) fn new(salt: u8) -> Self {
        Self { salt, bits: [0; _] }
    }

    /// Returns the bytes of a key's search filter: the salt, then the bits.
    pub(super) fn encode(&self) -> impl Iterator<Item = u8> {
        [self.salt].into_iter().chain(self.bits)
    }

    /// Rebuilds a key's search filter from its salt and bits.
    pub(super) fn decode([salt, bits @ ..]: [u8; Self::BYTES]) -> Self {
        Self { salt, bits }
    }

    /// Sets the bit of every three consecutive bytes of the lower-cased text, so that key searches
    /// can find it.
    pub(super) fn add_text(&mut self, text: &str) {
        for (byte, bit) in trigram_bits(self.salt, &fold_case(text)) {
            self.bits[byte] |= bit;
        }
    }

    /// Sets every bit, so that the filter rules out no word.
    pub(super) fn fill(&mut self) {
        self.bits.fill(u8::MAX);
    }

    /// Returns whether the bits of all trigrams of a lower-case search word are set. `false` rules
    /// the key out.
    fn may_contain(&self, folded: &str) -> bool {
        trigram_bits(self.salt, folded).all(|(byte, bit)| self.bits[byte] & bit != 0)
    }
}

/// Hashes every three consecutive bytes of `text` to a byte index and bit mask in a key's search
/// filter.
fn trigram_bits(salt: u8, text: &str) -> impl Iterator<Item = (usize, u8)> {
    text.as_bytes().windows(3).map(move |trigram| {
        let hash = u32::from_be_bytes([salt, trigram[0], trigram[1], trigram[2]])
            .wrapping_mul(0x9e37_79b1);
        let hash = (hash ^ (hash >> 15)).wrapping_mul(0x85eb_ca6b) >> 16;
        let bit_idx = hash as usize % ((TrigramFilter::BYTES - 1) * 8);
        (bit_idx / 8, 1 << (bit_idx % 8))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: KeyId = KeyId::from_bytes([0xab; 16]);

    #[test]
    fn every_part_of_a_text_and_beginning_of_the_id_is_found_in_any_case() {
        let text = "Bestellungen ΟΔΟΣ 鍵 shop/Orders-2";
        let mut trigrams = TrigramFilter::new(7);
        trigrams.add_text(text);
        let ends: Vec<_> = text.char_indices().map(|(at, _)| at).chain([text.len()]).collect();
        let parts = ends.iter().flat_map(|from| ends.iter().filter_map(|to| text.get(*from..*to)));
        for part in parts.chain(["ABABABAB-a", "alias/shop/ord", "οδος"]) {
            for word in SearchWord::parse_all("text", &part.to_uppercase()).unwrap() {
                assert!(word.may_match(ID, &trigrams), "{part}");
                assert!(word.matches(&ID.to_string(), &[fold_case(text)]), "{part}");
            }
        }
        assert!(
            !SearchWord::parse_all("text", "baba").unwrap()[0]
                .matches(&ID.to_string(), &[fold_case(text)])
        );
    }

    #[test]
    fn few_keys_fit_by_chance() {
        for word in SearchWord::parse_all("text", "orders invoices payroll").unwrap() {
            let fitting = (0..20_000_u32).filter(|number| {
                let mut trigrams = TrigramFilter::new(number.to_le_bytes()[0]);
                trigrams.add_text(&format!(
                    "service-{number} Key of the tenant {number}, made at night env=prod tier=2"
                ));
                word.may_match(ID, &trigrams)
            });
            let fitting = fitting.count();
            assert!(fitting < 600, "{}: {fitting} of 20,000", word.text);
        }
    }
}
