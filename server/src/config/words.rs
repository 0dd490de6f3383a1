//! The whitelist of four-letter words.

use std::collections::BTreeSet;

use crate::config::Config;
use crate::config::setting::Setting;

const WHITELIST: &str = "4lw.commands.whitelist";

/// The word that transfers leadership. It is not covered by `*` and must be listed explicitly.
const HAND: &str = "hand";
const WILDCARD: &str = "*";
/// The words that list znodes regardless of their ACLs.
const PATH_WORDS: [&str; 3] = ["dump", "wchc", "wchp"];

/// The four-letter words that the server executes (`4lw.commands.whitelist`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Words {
    /// Every word except `hand`.
    All,
    /// The listed words and `srvr`. A `*` in the list stands for every word except `hand`.
    Some(BTreeSet<String>),
}

impl Words {
    /// Returns `true` if `word` is allowed.
    pub fn contain(&self, word: &str) -> bool {
        match self {
            Words::All => word != HAND,
            // `srvr` is always allowed because ZooKeeper's scripts depend on it.
            Words::Some(words) => {
                let matches_wildcard = words.contains(WILDCARD) && word != HAND;
                word == "srvr" || matches_wildcard || words.contains(word)
            }
        }
    }

    /// Returns ZooKeeper's default whitelist.
    pub(crate) fn zookeeper_defaults() -> Words {
        Words::Some(BTreeSet::from(["srvr".to_owned()]))
    }

    /// Applies `4lw.commands.whitelist`. Returns `false` for any other setting.
    pub(crate) fn set(&mut self, setting: &Setting) -> bool {
        if setting.name() != WHITELIST {
            return false;
        }
        let words = setting.value.split(',').map(|word| word.trim().to_owned());
        let words: BTreeSet<String> = words.filter(|word| !word.is_empty()).collect();
        let is_all = words.contains(WILDCARD) && !words.contains(HAND);
        *self = if is_all { Words::All } else { Words::Some(words) };
        true
    }
}

impl Config {
    /// Returns `true` if the whitelist allows `word`.
    ///
    /// A word carries no credentials. If clients must authenticate, the default whitelist therefore
    /// omits the words that list znodes.
    pub(crate) fn allows_word(&self, word: &str) -> bool {
        let is_default =
            self.four_letter_words == Words::All && self.origins.place(WHITELIST).is_none();
        let is_private = PATH_WORDS.contains(&word) && self.sasl.enforced_schemes().is_some();
        self.four_letter_words.contain(word) && !(is_default && is_private)
    }
}
