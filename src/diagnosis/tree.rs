//! Sums by prefix, in bounded memory.
//!
//! When there are too many prefixes, the smaller half is folded into their parents. A parent's sum stays exact. A prefix that appears
//! after a fold of its parent may have been there before, so its sum is a lower bound.

use std::collections::HashMap;

use foldhash::fast::RandomState;

/// With the longest names, so many prefixes take 25 MiB.
const MAX_PREFIXES: usize = 50_000;
/// Limit of the bytes in one level of a prefix. A longer part of a key does not count as a prefix.
pub(crate) const MAX_PART_BYTES: usize = 256;
/// Where kube-apiserver has its keys by default.
const REGISTRY: &[u8] = b"/registry/";

/// A quantity that is summed by prefix.
pub trait Amount: Copy + Default {
    #[must_use]
    fn plus(self, other: Self) -> Self;
    #[must_use]
    fn minus(self, other: Self) -> Self;
    /// Prefixes with a low weight are folded first. The weight must never fall as more is added.
    fn weight(self) -> u64;
}

/// How keys are divided into prefixes.
#[derive(Clone, Debug)]
pub struct Grouping {
    /// Keys without this prefix are not counted.
    pub prefix: Vec<u8>,
    pub separator: u8,
    /// Levels below `prefix`.
    pub depth: u8,
}

impl Grouping {
    /// The parts of a key after the prefix that end with the separator; `None` if it lacks the prefix.
    pub(crate) fn parts<'a>(&self, key: &'a [u8]) -> Option<impl Iterator<Item = &'a [u8]> + use<'a>> {
        let mut rest = key.strip_prefix(self.prefix.as_slice())?;
        let separator = self.separator;
        let end = move |text: &[u8], from: usize| {
            let text = text.get(from..text.len().min(MAX_PART_BYTES))?;
            Some(from + 1 + text.iter().position(|byte| *byte == separator)?)
        };
        let parts = std::iter::from_fn(move || {
            // A separator at the beginning belongs to the first part.
            let mut length = end(rest, 1)?;
            let first = rest.get(..length)?;
            // Below kube-apiserver's prefix, an API group and its resource make one part, and so does `services/specs`.
            let is_group = || first.contains(&b'.') || first == b"services/";
            if key.len() - rest.len() == REGISTRY.len() && key.starts_with(REGISTRY) && is_group() {
                length = end(rest, length).unwrap_or(length);
            }
            let part;
            (part, rest) = rest.split_at_checked(length)?;
            Some(part)
        });
        Some(parts.take(self.depth.into()))
    }
}

#[derive(Default)]
pub struct Tree<T> {
    root: Node<T>,
    prefix_count: usize,
    /// Whether any prefix was folded.
    pub is_folded: bool,
}

#[derive(Default)]
struct Node<T> {
    sum: T,
    children: HashMap<Box<[u8]>, Self, RandomState>,
    has_folded: bool,
    is_lower_bound: bool,
}

/// A line of the tree. A prefix comes before those in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row<T> {
    /// 0 for the top level.
    pub level: usize,
    /// The whole prefix.
    pub prefix: Vec<u8>,
    /// The length of the part of `prefix` that the parent's row shows already.
    pub parent_prefix_length: usize,
    pub sum: T,
    pub kind: RowKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowKind {
    Exact,
    LowerBound,
    /// All keys of the prefix that no row of this level has.
    Rest,
}

/// Which prefixes get a row.
#[derive(Clone, Copy)]
pub struct Selection<T> {
    pub rank: fn(T) -> u64,
    /// The lowest rank that gets a row.
    pub min_rank: u64,
    /// Limit of the rows directly below a prefix.
    pub max_rows: usize,
}

impl<T: Amount> Tree<T> {
    pub(crate) fn add<'a>(&mut self, mut parts: impl Iterator<Item = &'a [u8]>, amount: T) {
        self.prefix_count += self.root.add(&mut parts, amount);
        if self.prefix_count > MAX_PREFIXES {
            let mut weights = Vec::with_capacity(self.prefix_count);
            self.root.weights(&mut weights);
            let middle = weights.len() / 2;
            self.prefix_count = self.root.fold(*weights.select_nth_unstable(middle).1);
            self.is_folded = true;
        }
    }

    pub fn sum(&self) -> T {
        self.root.sum
    }

    /// The selected rows, in the order of the output. `prefix` is that of the [`Grouping`].
    pub fn rows(&self, prefix: &[u8], selection: Selection<T>) -> Vec<Row<T>> {
        let mut rows = Vec::new();
        self.root.rows(prefix, 0, selection, &mut rows);
        rows
    }

    /// The heaviest entries of a tree with one level, such as one of whole keys.
    pub fn heaviest(&self, max_rows: usize) -> Vec<Row<T>> {
        let mut rows = self.rows(&[], Selection { rank: T::weight, min_rank: 1, max_rows });
        rows.retain(|row| row.kind != RowKind::Rest);
        rows
    }
}

impl<T: Amount> Node<T> {
    /// Returns the number of new nodes.
    fn add<'a>(&mut self, parts: &mut impl Iterator<Item = &'a [u8]>, amount: T) -> usize {
        self.sum = self.sum.plus(amount);
        let Some(part) = parts.next() else { return 0 };
        if let Some(child) = self.children.get_mut(part) {
            return child.add(parts, amount);
        }
        let new = Self { is_lower_bound: self.is_lower_bound || self.has_folded, ..Self::default() };
        1 + self.children.entry(part.into()).or_insert(new).add(parts, amount)
    }

    fn weights(&self, all: &mut Vec<u64>) {
        for child in self.children.values() {
            all.push(child.sum.weight());
            child.weights(all);
        }
    }

    /// Removes the nodes up to this weight. Returns the number of those that are left.
    fn fold(&mut self, weight: u64) -> usize {
        let before = self.children.len();
        self.children.retain(|_, child| child.sum.weight() > weight);
        self.children.shrink_to_fit();
        self.has_folded |= self.children.len() < before;
        self.children.values_mut().map(|child| 1 + child.fold(weight)).sum()
    }

    /// The child that has all keys of this node.
    fn only_child(&self) -> Option<(&[u8], &Self)> {
        let (part, child) = self.children.iter().next()?;
        (self.children.len() == 1 && child.sum.weight() == self.sum.weight()).then_some((part, child))
    }

    fn rows(&self, prefix: &[u8], level: usize, selection: Selection<T>, rows: &mut Vec<Row<T>>) {
        let Selection { rank, min_rank, max_rows } = selection;
        let mut shown: Vec<_> =
            self.children.iter().filter(|(_, child)| rank(child.sum) >= min_rank).collect();
        shown.sort_by_key(|(part, child)| (std::cmp::Reverse(rank(child.sum)), *part));
        shown.truncate(max_rows);
        let mut rest = self.sum;
        let parent_prefix_length = if level == 0 { 0 } else { prefix.len() };
        for (part, child) in &shown {
            let mut prefix = [prefix, part].concat();
            let mut child = *child;
            while let Some((part, only)) = child.only_child() {
                prefix.extend(part);
                child = only;
            }
            let kind = if child.is_lower_bound { RowKind::LowerBound } else { RowKind::Exact };
            rows.push(Row { level, prefix: prefix.clone(), parent_prefix_length, sum: child.sum, kind });
            child.rows(&prefix, level + 1, selection, rows);
            rest = rest.minus(child.sum);
        }
        if rest.weight() > 0 && (level == 0 || !shown.is_empty()) {
            rows.push(Row {
                level,
                prefix: prefix.to_vec(),
                parent_prefix_length,
                sum: rest,
                kind: RowKind::Rest,
            });
        }
    }
}

/// A number of bytes, or of anything else.
impl Amount for u64 {
    fn plus(self, other: Self) -> Self {
        self.saturating_add(other)
    }

    fn minus(self, other: Self) -> Self {
        self.saturating_sub(other)
    }

    fn weight(self) -> u64 {
        self
    }
}

/// A whole key as the only part, for a tree of keys. Keys above [`MAX_PART_BYTES`] count together if they begin alike.
pub(crate) fn key_as_single_part(key: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::once(key.get(..MAX_PART_BYTES).unwrap_or(key))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn grouping(prefix: &str) -> Grouping {
        Grouping { prefix: prefix.into(), separator: b'/', depth: 3 }
    }

    fn parts(prefix: &str, key: &str) -> String {
        let parts = grouping(prefix).parts(key.as_bytes()).unwrap();
        parts.map(String::from_utf8_lossy).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn keys_of_kubernetes_are_grouped_by_resource_and_namespace() {
        assert_eq!(parts("", "/registry/pods/shop/web"), "/registry/ pods/ shop/");
        assert_eq!(
            parts("", "/registry/quorate.dev/etcdusers/shop/a"),
            "/registry/ quorate.dev/etcdusers/ shop/"
        );
        assert_eq!(parts("/registry/", "/registry/services/specs/shop/a"), "services/specs/ shop/");
        assert_eq!(parts("", "/other/a.b/c/d/e"), "/other/ a.b/ c/");
    }

    #[test]
    fn a_key_may_have_no_parts() {
        for key in ["plain", "/", "/a", &format!("{}/a", "x".repeat(MAX_PART_BYTES))] {
            assert_eq!(parts("", key), "", "{key}");
        }
        assert!(grouping("/a/").parts(b"/b/c").is_none());
    }

    #[test]
    fn a_million_prefixes_are_folded_and_the_large_ones_stay_exact() {
        let mut tree = Tree::<u64>::default();
        let grouping = grouping("");
        let mut add = |key: &str, amount| {
            tree.add(grouping.parts(key.as_bytes()).unwrap(), amount);
            assert!(tree.prefix_count <= MAX_PREFIXES);
        };
        for number in 0..1_000_000 {
            add(&format!("/small/{number}/k"), 1);
            if number % 100 == 0 {
                add("/large/k", 200);
            }
        }
        add("/small/0/k", 50_000);
        let rows = tree.rows(b"", Selection { rank: |sum| sum, min_rank: 1000, max_rows: 5 });
        let rows: Vec<_> =
            rows.iter().map(|row| (str::from_utf8(&row.prefix).unwrap(), row.sum, row.kind)).collect();
        let expected = [
            ("/large/", 2_000_000, RowKind::Exact),
            ("/small/", 1_050_000, RowKind::Exact),
            ("/small/0/", 50_000, RowKind::LowerBound),
            ("/small/", 1_000_000, RowKind::Rest),
        ];
        assert_eq!((rows.as_slice(), tree.is_folded), (expected.as_slice(), true));
    }
}
