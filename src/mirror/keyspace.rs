//! Decides which keys are mirrored, under which name, and which are ignored.
//!
//! Keys are bytes in byte order, and only their prefix changes. So the keys of a mapping have the same order on both
//! sides. With the mappings sorted by source prefix, a single source key as cursor shows how far a scan of both sides
//! has come.
//!
//! **Invariant:** (I7) a key that is [`Fate::Mirrored`] lies inside a mapping, matches no ignore pattern, is not empty,
//! and is not a mirror's own key on either side.

use std::sync::{Mutex, PoisonError};

use quorate_report::mirror::config::likely_mistake;
use regex::bytes::{RegexSet, RegexSetBuilder};
use serde::{Deserialize, Serialize};

/// The mirrors' own keys on both sides; never copied or deleted by a scan.
pub const OWN_KEYS: &[u8] = b"/__quorate/mirror/";
/// The values that approved scans have discarded. They are the last of the mirrors' own keys, and can be many.
pub const SAVED_KEYS: &[u8] = b"/__quorate/mirror/~saved/";

/// Limit of patterns per mirror: far more than users write by hand, and few enough to match every key against.
const MAX_PATTERNS: usize = 256;
/// Limit of a pattern's length in bytes.
const MAX_PATTERN_BYTES: usize = 4096;
/// Limit of all compiled patterns together, so that `(a{1000}){1000}` is refused instead of compiled.
const MAX_COMPILED_BYTES: usize = 4 << 20;
/// Limit of the sets of patterns that stay compiled.
const MAX_CACHED_SETS: usize = 4;

/// One side of a mirror.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Side {
    /// The etcd that the mirror reads.
    Source,
    /// The etcd that the mirror writes to.
    Target,
}

/// Source keys with the prefix `source` correspond to target keys with the prefix `target`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Mapping {
    /// Prefix in the source.
    pub source: String,
    /// Prefix in the target, which replaces `source`.
    pub target: String,
}

/// Keys from `start` up to `end`, exclusive; without `end`, up to the last key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Span {
    /// First key; never empty.
    pub start: Vec<u8>,
    /// End of the span, exclusive.
    pub end: Option<Vec<u8>>,
}

/// What the mirror does with a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The key is mirrored under this name on the other side.
    Mirrored(Vec<u8>),
    /// The key matches an ignore pattern, so it is neither copied nor deleted.
    Ignored,
    /// The key is one of a mirror's own keys, and is left alone.
    OwnKey,
    /// No mapping contains the key, so it is left alone.
    Outside,
    /// The key cannot be copied: its name on the other side would be empty, which etcd refuses.
    Nameless,
}

/// The mappings or patterns are invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidKeyspace {
    /// Two mappings overlap.
    #[error(
        "the mappings {first:?} and {second:?} overlap in the {side}: a key would be mirrored twice; give prefixes of \
         which none begins with another"
    )]
    Overlap {
        /// `source` or `target`: where the mappings overlap.
        side: &'static str,
        /// The shorter prefix.
        first: String,
        /// The longer prefix, which begins with the shorter one.
        second: String,
    },
    /// There is no mapping.
    #[error("there is no mapping: give at least one prefix, or none at all for the whole keyspace")]
    NoMapping,
    /// The mapping lies within the mirrors' own keys.
    #[error(
        "the prefix {0:?} is where mirrors keep their checkpoints: nothing below /__quorate/mirror/ is mirrored"
    )]
    OwnKeys(String),
    /// Not a regular expression.
    #[error("the ignore pattern {pattern:?} is no regular expression: {problem}")]
    Pattern {
        pattern: String,
        /// The parser's message.
        problem: String,
    },
    /// Too many patterns, or too large ones.
    #[error("{0}")]
    TooLarge(String),
}

/// Checked mappings and compiled patterns.
#[derive(Clone, Debug)]
pub struct Keyspace {
    /// Sorted by source prefix; disjoint on both sides.
    mappings: Vec<Mapping>,
    patterns: RegexSet,
    /// Keys that the patterns certainly match, by their names at `ignore_at`.
    ignored_spans: Vec<Span>,
    /// The side whose key names the patterns match.
    ignore_at: Side,
}

impl Keyspace {
    /// Checks mappings and compiles patterns.
    pub fn new(mappings: &[Mapping], patterns: &[String], ignore_at: Side) -> Result<Self, InvalidKeyspace> {
        let mut mappings = mappings.to_vec();
        mappings.sort();
        if mappings.is_empty() {
            return Err(InvalidKeyspace::NoMapping);
        }
        check_disjoint("source", mappings.iter().map(|mapping| &mapping.source))?;
        check_disjoint("target", mappings.iter().map(|mapping| &mapping.target))?;
        let ignored_spans = patterns.iter().flat_map(|pattern| matched_spans(pattern)).collect();
        Ok(Self { mappings, patterns: compile_once(patterns)?, ignored_spans, ignore_at })
    }

    /// What the mirror does with a source key.
    pub fn of_source(&self, key: &[u8]) -> Fate {
        self.fate(key, Side::Source)
    }

    /// What the mirror does with a target key. [`Fate::Mirrored`] has the key's name in the source.
    pub fn of_target(&self, key: &[u8]) -> Fate {
        self.fate(key, Side::Target)
    }

    fn fate(&self, key: &[u8], side: Side) -> Fate {
        let Some(other) = self.mappings.iter().find_map(|mapping| map_key(key, mapping, side)) else {
            return Fate::Outside;
        };
        if key.starts_with(OWN_KEYS) || other.starts_with(OWN_KEYS) {
            return Fate::OwnKey;
        }
        if key.is_empty() || other.is_empty() {
            return Fate::Nameless;
        }
        let matched_name = if side == self.ignore_at { key } else { &other };
        if self.patterns.is_match(matched_name) { Fate::Ignored } else { Fate::Mirrored(other) }
    }

    /// Indexes of the patterns that match a source key.
    pub(crate) fn patterns_of(&self, key: &[u8]) -> Vec<usize> {
        if self.of_source(key) != Fate::Ignored {
            return Vec::new();
        }
        let renamed = self.mappings.iter().find_map(|mapping| map_key(key, mapping, Side::Source));
        let matched_name =
            if self.ignore_at == Side::Target { renamed.as_deref().unwrap_or(key) } else { key };
        self.patterns.matches(matched_name).into_iter().collect()
    }

    /// One span per mapping, in the order of the source.
    pub fn spans(&self, side: Side) -> Vec<Span> {
        self.mappings.iter().map(|mapping| Span::of_prefix(mapping.prefix(side).as_bytes())).collect()
    }

    /// Spans of one side that have only ignored keys. Patterns of other forms than those of [`matched_spans`] have none.
    pub(crate) fn ignored_spans(&self, side: Side) -> Vec<Span> {
        let mut spans = Vec::new();
        for (place, mapped) in self.spans(self.ignore_at).iter().enumerate() {
            let inside = self.ignored_spans.iter().filter_map(|ignored| ignored.intersection(mapped));
            spans.extend(inside.filter_map(|span| {
                if side == self.ignore_at { Some(span) } else { self.opposite(place, &span, self.ignore_at) }
            }));
        }
        spans
    }

    /// Index of the first mapping with keys at or after `cursor`.
    pub fn next(&self, cursor: Option<&[u8]>) -> Option<usize> {
        let reaches_cursor = |span: &Span| match (cursor, &span.end) {
            (Some(cursor), Some(end)) => cursor < end.as_slice(),
            (None, _) | (_, None) => true,
        };
        self.spans(Side::Source).iter().position(reaches_cursor)
    }

    /// The corresponding span on the other side, for a span of `side` inside the mapping with index `place`.
    pub(crate) fn opposite(&self, place: usize, span: &Span, side: Side) -> Option<Span> {
        let mapping = self.mappings.get(place)?;
        let own = Span::of_prefix(mapping.prefix(side).as_bytes());
        let other = mapping.prefix(side.other());
        let other = Span::of_prefix(other.as_bytes());
        let start = if span.start <= own.start { other.start } else { map_key(&span.start, mapping, side)? };
        let end =
            if span.end == own.end { other.end } else { Some(map_key(span.end.as_ref()?, mapping, side)?) };
        Some(Span { start, end })
    }

    /// The smallest span that contains all mapped keys.
    pub fn hull(&self, side: Side) -> Span {
        let spans = self.spans(side);
        let start = spans.iter().map(|span| span.start.clone()).min().unwrap_or_else(|| vec![0]);
        let end = spans.into_iter().map(|span| span.end).reduce(|one, other| Some(one?.max(other?)));
        Span { start, end: end.flatten() }
    }
}

impl Side {
    /// The opposite side.
    #[must_use]
    pub fn other(self) -> Self {
        match self {
            Self::Source => Self::Target,
            Self::Target => Self::Source,
        }
    }
}

/// The next possible key in byte order.
pub fn next_key(key: &[u8]) -> Vec<u8> {
    key.iter().copied().chain([0]).collect()
}

impl Mapping {
    fn prefix(&self, side: Side) -> &str {
        match side {
            Side::Source => &self.source,
            Side::Target => &self.target,
        }
    }
}

impl Span {
    /// The mirrors' own keys, without the saved values.
    pub fn of_records() -> Self {
        Self { start: OWN_KEYS.to_vec(), end: Some(SAVED_KEYS.to_vec()) }
    }

    /// All keys that begin with `prefix`.
    pub fn of_prefix(prefix: &[u8]) -> Self {
        // Keys in etcd are never empty.
        let start = if prefix.is_empty() { vec![0] } else { prefix.to_vec() };
        let last = prefix.iter().rposition(|byte| *byte != u8::MAX);
        let end = last.and_then(|last| {
            let mut end = prefix.get(..=last)?.to_vec();
            let byte = end.last_mut()?;
            *byte = byte.checked_add(1)?;
            Some(end)
        });
        Self { start, end }
    }

    /// Whether the span contains `key`.
    pub fn contains(&self, key: &[u8]) -> bool {
        key >= self.start.as_slice() && self.end.as_deref().is_none_or(|end| key < end)
    }

    /// The keys that are in both spans; `None` if there are none.
    pub(crate) fn intersection(&self, other: &Self) -> Option<Self> {
        let start = (&self.start).max(&other.start).clone();
        let end = match (&self.end, &other.end) {
            (Some(one), Some(other)) => Some(one.min(other).clone()),
            (end, None) | (None, end) => end.clone(),
        };
        end.as_ref().is_none_or(|end| start < *end).then_some(Self { start, end })
    }

    /// The part of the span at or after `cursor`.
    #[must_use]
    pub fn from(&self, cursor: Option<&[u8]>) -> Self {
        let start = cursor.map_or(self.start.as_slice(), |cursor| cursor.max(&self.start));
        Self { start: start.to_vec(), end: self.end.clone() }
    }

    /// The end in etcd's form, where `\0` means "to the last key".
    pub fn range_end(&self) -> Vec<u8> {
        self.end.clone().unwrap_or_else(|| vec![0])
    }
}

/// The keys that a pattern of the form `TEXT`, `TEXT.*` or `TEXT(/.*)?` matches; none for any other pattern.
fn matched_spans(pattern: &str) -> Vec<Span> {
    let pattern = pattern.strip_prefix('^').unwrap_or(pattern);
    let pattern = pattern.strip_suffix('$').unwrap_or(pattern);
    let text_before = |ending: &str| literal_text(pattern.strip_suffix(ending)?);
    let one_key = |key: Vec<u8>| Span { end: Some(next_key(&key)), start: key };
    if let Some(prefix) = text_before(".*") {
        vec![Span::of_prefix(&prefix)]
    } else if let Some(key) = text_before("(/.*)?") {
        vec![Span::of_prefix(&[&key, b"/".as_slice()].concat()), one_key(key)]
    } else {
        literal_text(pattern).map(one_key).into_iter().collect()
    }
}

/// The only text that a pattern matches; `None` if it has an operator, or is empty.
fn literal_text(pattern: &str) -> Option<Vec<u8>> {
    let mut text = Vec::new();
    let mut bytes = pattern.bytes();
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => text.push(bytes.next().filter(|escaped| br"\.+*?()|[]{}^$/-".contains(escaped))?),
            _ if b".+*?()|[]{}^$".contains(&byte) => return None,
            _ => text.push(byte),
        }
    }
    (!text.is_empty()).then_some(text)
}

fn map_key(key: &[u8], mapping: &Mapping, side: Side) -> Option<Vec<u8>> {
    let (from, to) = match side {
        Side::Source => (&mapping.source, &mapping.target),
        Side::Target => (&mapping.target, &mapping.source),
    };
    let rest = key.strip_prefix(from.as_bytes())?;
    Some([to.as_bytes(), rest].concat())
}

fn check_disjoint<'a>(
    side: &'static str,
    prefixes: impl Iterator<Item = &'a String>,
) -> Result<(), InvalidKeyspace> {
    let mut prefixes: Vec<&String> = prefixes.collect();
    prefixes.sort();
    if let Some(own) = prefixes.iter().find(|prefix| prefix.as_bytes().starts_with(OWN_KEYS)) {
        return Err(InvalidKeyspace::OwnKeys((*own).clone()));
    }
    // After sorting, a prefix comes directly before the strings that begin with it.
    match prefixes.windows(2).find_map(|pair| match pair {
        [first, second] if second.starts_with(first.as_str()) => Some((*first, *second)),
        _ => None,
    }) {
        Some((first, second)) => {
            Err(InvalidKeyspace::Overlap { side, first: first.clone(), second: second.clone() })
        }
        None => Ok(()),
    }
}

/// Compiles patterns, unless they are among the last ones compiled. An agent needs its keyspace in every step, also while writers
/// wait.
fn compile_once(patterns: &[String]) -> Result<RegexSet, InvalidKeyspace> {
    static NEWEST: Mutex<Vec<(Vec<String>, RegexSet)>> = Mutex::new(Vec::new());
    let mut newest = NEWEST.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some((_, compiled)) = newest.iter().find(|(known, _)| known == patterns) {
        return Ok(compiled.clone());
    }
    let compiled = compile_patterns(patterns)?;
    newest.truncate(MAX_CACHED_SETS - 1);
    newest.insert(0, (patterns.to_vec(), compiled.clone()));
    Ok(compiled)
}

/// Patterns match bytes, not characters: a key need not be UTF-8, and `.` matches any byte.
fn compile_patterns(patterns: &[String]) -> Result<RegexSet, InvalidKeyspace> {
    if patterns.len() > MAX_PATTERNS {
        return Err(InvalidKeyspace::TooLarge(format!(
            "there are {} ignore patterns; the limit is {MAX_PATTERNS}, join some with |",
            patterns.len()
        )));
    }
    if let Some(long) = patterns.iter().find(|pattern| pattern.len() > MAX_PATTERN_BYTES) {
        let start: String = long.chars().take(40).collect();
        return Err(InvalidKeyspace::TooLarge(format!(
            "the ignore pattern {start:?}… has {} bytes; the limit is {MAX_PATTERN_BYTES}",
            long.len()
        )));
    }
    let compile = |patterns: &[String]| {
        RegexSetBuilder::new(patterns)
            .unicode(false)
            .dot_matches_new_line(true)
            .size_limit(MAX_COMPILED_BYTES)
            .build()
    };
    // Each pattern is compiled alone first: `a)|(b` would become valid only by the brackets that are added later.
    for pattern in patterns {
        compile(std::slice::from_ref(pattern)).map_err(|error| invalid_pattern(pattern, &error))?;
    }
    let anchored: Vec<String> = patterns.iter().map(|pattern| format!(r"\A(?:{pattern})\z")).collect();
    compile(&anchored).map_err(|error| {
        if !matches!(error, regex::Error::CompiledTooBig(_)) {
            return invalid_pattern(&patterns.join(" | "), &error);
        }
        InvalidKeyspace::TooLarge(format!(
            "the ignore patterns together need more than {} MiB when compiled; replace counted repetitions such as {{1,20}} \
             by +, and (?u:\\w) by [^/]",
            MAX_COMPILED_BYTES >> 20
        ))
    })
}

fn invalid_pattern(pattern: &str, error: &regex::Error) -> InvalidKeyspace {
    let text = error.to_string();
    // The last line of the parser's message says what is wrong; the lines before it point to the place.
    let mut problem = text.lines().last().unwrap_or_default().trim_start_matches("error: ").to_owned();
    problem.extend(likely_mistake(pattern).map(|mistake| format!(". It {mistake}")));
    InvalidKeyspace::Pattern { pattern: pattern.to_owned(), problem }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keyspace(mappings: &[(&str, &str)], patterns: &[&str]) -> Result<Keyspace, InvalidKeyspace> {
        let mappings: Vec<Mapping> = mappings
            .iter()
            .map(|(source, target)| Mapping { source: (*source).to_owned(), target: (*target).to_owned() })
            .collect();
        let patterns: Vec<String> = patterns.iter().map(|pattern| (*pattern).to_owned()).collect();
        Keyspace::new(&mappings, &patterns, Side::Source)
    }

    #[test]
    fn a_key_changes_its_front_only_and_comes_back() {
        let two = keyspace(&[("/a/", "/b/"), ("/c", "/d")], &[]).unwrap();
        let none = keyspace(&[("/c", "")], &[]).unwrap();
        for (keyspace, source, target) in [
            (&two, "/a/x", "/b/x"),
            (&two, "/a//a/", "/b//a/"),
            (&two, "/c", "/d"),
            (&two, "/a/", "/b/"),
            (&none, "/cx", "x"),
        ] {
            assert_eq!(keyspace.of_source(source.as_bytes()), Fate::Mirrored(target.into()));
            assert_eq!(keyspace.of_target(target.as_bytes()), Fate::Mirrored(source.into()));
        }
        assert_eq!(two.of_source(b"/b/x"), Fate::Outside);
        assert_eq!(none.of_source(b"/c"), Fate::Nameless);
    }

    #[test]
    fn patterns_match_whole_names_of_bytes() {
        let keyspace = keyspace(&[("", "")], &["/inventory/locks/etcd(/.*)?", "x"]).unwrap();
        for ignored in [
            &b"/inventory/locks/etcd"[..],
            b"/inventory/locks/etcd/\xff\n",
            b"/inventory/locks/etcd/a/b",
            b"x",
        ] {
            assert_eq!(keyspace.of_source(ignored), Fate::Ignored, "{}", ignored.escape_ascii());
        }
        for kept in [&b"/inventory/locks/etcds"[..], b"/a/inventory/locks/etcd", b"xx", b"\xff"] {
            assert_eq!(keyspace.of_source(kept), Fate::Mirrored(kept.to_vec()));
        }
    }

    #[test]
    fn the_advised_correction_matches_a_character_of_two_bytes() {
        let ignores = |pattern: &str| {
            keyspace(&[("", "")], &[pattern])
                .map(|keyspace| keyspace.of_source("Müller".as_bytes()) == Fate::Ignored)
        };
        for (pattern, advice, corrected) in [
            (r"\w+", r"(?u:\w)", r"(?u:\w)+"),
            (r"[\w-]+", r"(?u:[\w-])", r"(?u:[\w-])+"),
            ("M[üu]ller", "(?u:[üu])", "M(?u:[üu])ller"),
            ("M.ller", "(?u:.)", "M(?u:.)ller"),
        ] {
            assert_ne!(ignores(pattern), Ok(true), "{pattern}");
            assert!(likely_mistake(pattern).unwrap().contains(advice), "{pattern}");
            assert_eq!((ignores(corrected), likely_mistake(corrected)), (Ok(true), None), "{corrected}");
        }
        for pattern in ["Müller", "M(ü|u)ller", "M.+", "M[^/]*"] {
            assert_eq!((ignores(pattern), likely_mistake(pattern)), (Ok(true), None), "{pattern}");
        }
        for (invalid, advice) in [("M[üu]ller", "write (?u:[üu])"), ("*.lock", r"write .*\.lock")] {
            assert!(ignores(invalid).unwrap_err().to_string().contains(advice), "{invalid}");
        }
    }

    #[test]
    fn a_mirrors_own_keys_are_left_alone_by_either_name() {
        let whole = keyspace(&[("", "")], &[]).unwrap();
        assert_eq!(whole.of_source(b"/__quorate/mirror/default/checkpoint"), Fate::OwnKey);
        let shifted = keyspace(&[("/x", "")], &[]).unwrap();
        assert_eq!(shifted.of_source(b"/x/__quorate/mirror/a/owner"), Fate::OwnKey);
        assert_eq!(shifted.of_target(b"/__quorate/mirror/a/owner"), Fate::OwnKey);
    }

    #[test]
    fn overlaps_and_bad_patterns_are_refused_by_name() {
        let text = |mappings: &[(&str, &str)], patterns: &[&str]| {
            keyspace(mappings, patterns).unwrap_err().to_string()
        };
        assert!(
            text(&[("/a", "/x"), ("/ab", "/y")], &[]).contains("\"/a\" and \"/ab\" overlap in the source")
        );
        assert!(text(&[("/a", ""), ("/b", "/y")], &[]).contains("overlap in the target"));
        assert!(text(&[("/__quorate/mirror/x", "/y")], &[]).contains("keep their checkpoints"));
        assert!(text(&[("", "")], &["a("]).contains("unclosed group"));
        assert!(text(&[("", "")], &["a)|(b"]).contains("unopened group"));
        assert!(text(&[("", "")], &["((a{1000}){1000}){1000}"]).contains("is no regular expression"));
        assert!(keyspace(&[], &[]).is_err());
    }

    #[test]
    fn spans_end_where_etcd_says() {
        assert_eq!(Span::of_prefix(b"a\xff"), Span { start: b"a\xff".to_vec(), end: Some(b"b".to_vec()) });
        assert_eq!(Span::of_prefix(b"\xff"), Span { start: b"\xff".to_vec(), end: None });
        assert_eq!(Span::of_prefix(b""), Span { start: vec![0], end: None });
        let hull = keyspace(&[("/a/", "/z/"), ("/c", "/d")], &[]).unwrap().hull(Side::Source);
        assert_eq!(hull, Span { start: b"/a/".to_vec(), end: Some(b"/d".to_vec()) });
        assert!(hull.contains(b"/b") && !hull.contains(b"/d"));
        assert_eq!(
            (hull.from(Some(b"/b")).start, hull.from(Some(b"/")).start),
            (b"/b".to_vec(), b"/a/".to_vec())
        );
    }

    #[test]
    fn a_scan_goes_from_mapping_to_mapping() {
        let two = keyspace(&[("/a/", "/z/"), ("/a0", "/x")], &[]).unwrap();
        assert_eq!(two.spans(Side::Source)[0].end.as_deref(), Some(&b"/a0"[..]));
        assert_eq!(
            (two.next(None), two.next(Some(b"/a/x")), two.next(Some(b"/a0"))),
            (Some(0), Some(0), Some(1))
        );
        assert_eq!(two.next(Some(b"/a1")), None);
        let part = Span { start: b"/a/b".to_vec(), end: Some(b"/a/c\0".to_vec()) };
        let there = Span { start: b"/z/b".to_vec(), end: Some(b"/z/c\0".to_vec()) };
        assert_eq!(two.opposite(0, &part, Side::Source), Some(there.clone()));
        assert_eq!(two.opposite(0, &there, Side::Target), Some(part));
        let none = keyspace(&[("/a0", "")], &[]).unwrap();
        let all = Span { start: vec![0], end: None };
        assert_eq!(none.opposite(0, &none.spans(Side::Source)[0], Side::Source), Some(all));
    }
}
