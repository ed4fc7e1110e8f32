//! The one parser of PEM files. It finds every block, also those that a program would skip, so that each question about a file has
//! the same basis: what the operator reads, what etcd reads, what may be published, and what to tell the user.

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";
const DASHES: &str = "-----";
const CERTIFICATE: &str = "CERTIFICATE";

/// The programs differ in which blocks they skip without an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reader {
    /// rustls. It also accepts the line ends CR, and text after the last line of a block.
    Operator,
    /// Go's `encoding/pem`, as in etcd and etcdctl.
    Etcd,
}

pub(super) struct PemFile<'a> {
    text: &'a str,
    markers: Vec<Marker<'a>>,
}

/// A `-----BEGIN LABEL-----` or `-----END LABEL-----`, wherever it is in its line.
#[derive(Clone, Copy)]
struct Marker<'a> {
    is_begin: bool,
    label: &'a str,
    line_number: usize,
    /// The rest of its line, on either side. Only LF ends a line here.
    text_before: &'a str,
    text_after: &'a str,
    line_ends_with_dashes: bool,
    /// Its position in the file.
    start: usize,
    end: usize,
}

#[derive(Clone, Copy)]
pub(super) struct Block<'a> {
    begin: Marker<'a>,
    /// `None` if the block was cut off.
    end: Option<Marker<'a>>,
    body: &'a str,
    /// The block with its first and last line.
    source: &'a str,
}

/// Why Go skips a block that looks right in an editor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Defect {
    CarriageReturns,
    JoinedBlocks,
    TextAfterMarker,
    ByteOrderMark,
    TextBeforeMarker,
}

impl<'a> PemFile<'a> {
    pub(super) fn parse(text: &'a str) -> Self {
        let mut markers = Vec::new();
        let mut line_start = 0;
        for (line, line_number) in text.split_inclusive('\n').zip(1..) {
            markers.extend(find_markers(line, line_start, line_number));
            line_start += line.len();
        }
        Self { text, markers }
    }

    /// All blocks, whether or not a program reads them.
    pub(super) fn all_blocks(&self) -> Vec<Block<'a>> {
        let mut blocks = Vec::new();
        for (index, &begin) in self.markers.iter().enumerate().filter(|(_, marker)| marker.is_begin) {
            let next = self.markers.get(index + 1).copied();
            let end = next.filter(|next| !next.is_begin && next.label == begin.label);
            let body_end = next.map_or(self.text.len(), |next| next.start);
            blocks.push(Block {
                begin,
                end,
                body: self.text.get(begin.end..body_end).unwrap_or_default(),
                source: self.text.get(begin.start..end.map_or(body_end, |end| end.end)).unwrap_or_default(),
            });
        }
        blocks
    }

    /// The blocks that this program does not skip.
    pub(super) fn blocks(&self, reader: Reader) -> Vec<Block<'a>> {
        self.all_blocks().into_iter().filter(|block| block.is_read_by(reader)).collect()
    }

    /// The blocks of the type CERTIFICATE; `None` if one of them is not Base64, or if any block was cut off. For the operator rustls
    /// decides, because it will read the same file for each connection.
    pub(super) fn certificates(&self, reader: Reader) -> Option<Vec<CertificateDer<'static>>> {
        if reader == Reader::Operator {
            return CertificateDer::pem_slice_iter(self.text.as_bytes()).collect::<Result<_, _>>().ok();
        }
        let blocks = self.blocks(reader);
        if !blocks.iter().all(Block::is_complete) {
            return None;
        }
        blocks.iter().filter(|block| block.is_certificate()).map(Block::decode).collect()
    }

    /// The key in PKCS#8, PKCS#1 or SEC1. Go tries only the first block of a key (`X509KeyPair` in crypto/tls).
    pub(super) fn private_key(&self, reader: Reader) -> Option<PrivateKeyDer<'static>> {
        if reader == Reader::Operator {
            return PrivateKeyDer::from_pem_slice(self.text.as_bytes()).ok();
        }
        let is_key = |block: &Block| block.is_complete() && block.label().ends_with("PRIVATE KEY");
        let block = self.blocks(reader).into_iter().find(is_key)?;
        PrivateKeyDer::from_pem_slice(block.with_label(block.label()).as_bytes()).ok()
    }

    /// Whether a key has a passphrase. PKCS#8 says so in the label, the older formats in a header.
    pub(super) fn is_encrypted(&self) -> bool {
        self.all_blocks()
            .iter()
            .any(|block| block.label().contains("ENCRYPTED") || block.body.contains(",ENCRYPTED"))
    }

    /// Only the certificates that the operator reads. What looks like a comment may be a key whose first line is damaged, and a block
    /// without its last line may run into one. Such a block stays as an empty one, so that a file that was cut off is not loadable.
    pub(super) fn publishable_certificates(&self) -> String {
        let certificates = self.blocks(Reader::Operator).into_iter().filter(Block::is_certificate);
        let publish = |block: Block| {
            let body = if block.is_complete() { block.body } else { "\n" };
            Block { body, ..block }.with_label(CERTIFICATE)
        };
        certificates.map(publish).collect()
    }

    /// The first defect, and its line.
    pub(super) fn first_defect(&self) -> Option<(Defect, usize)> {
        self.markers.iter().find_map(|marker| Some((marker.defect()?, marker.line_number)))
    }
}

fn find_markers(line: &str, line_start: usize, line_number: usize) -> Vec<Marker<'_>> {
    let line = line.strip_suffix('\n').map_or(line, |line| line.strip_suffix('\r').unwrap_or(line));
    // The end is trimmed once for all markers, since a line may have thousands.
    let line = line.trim_end_matches([' ', '\t']);
    let line_ends_with_dashes = line.trim_ascii_end().ends_with(DASHES);
    let mut markers = Vec::new();
    for (prefix, is_begin) in [(BEGIN, true), (END, false)] {
        for (start, _) in line.match_indices(prefix) {
            let (text_before, rest) = line.split_at(start);
            let Some((label, after)) = rest.split_at(prefix.len()).1.split_once(DASHES) else { continue };
            markers.push(Marker {
                is_begin,
                label,
                line_number,
                text_before,
                text_after: after,
                line_ends_with_dashes,
                start: line_start + start,
                end: line_start + line.len() - after.len(),
            });
        }
    }
    markers.sort_by_key(|marker| marker.start);
    markers
}

impl Marker<'_> {
    fn begins_its_line(&self, reader: Reader) -> bool {
        self.text_before.is_empty() || reader == Reader::Operator && self.text_before.ends_with('\r')
    }

    fn defect(&self) -> Option<Defect> {
        let before = self.text_before;
        let after = self.text_after;
        if before.is_empty() {
            return if after.is_empty() {
                None
            } else if after.contains('\r') {
                Some(Defect::CarriageReturns)
            } else if after.contains(BEGIN) {
                Some(Defect::JoinedBlocks)
            } else {
                Some(Defect::TextAfterMarker)
            };
        }
        // A block may be commented out, and prose may mention the marker.
        if !self.is_begin || before.starts_with('#') || !self.line_ends_with_dashes {
            None
        } else if before == "\u{feff}" {
            Some(Defect::ByteOrderMark)
        } else {
            Some(Defect::TextBeforeMarker)
        }
    }
}

impl<'a> Block<'a> {
    pub(super) fn label(&self) -> &'a str {
        self.begin.label
    }

    pub(super) fn is_certificate(&self) -> bool {
        self.label() == CERTIFICATE
    }

    pub(super) fn is_complete(&self) -> bool {
        self.end.is_some_and(|end| end.begins_its_line(Reader::Operator))
    }

    fn is_read_by(&self, reader: Reader) -> bool {
        let has_text_after_marker =
            self.end.iter().chain([&self.begin]).any(|marker| !marker.text_after.is_empty());
        self.begin.begins_its_line(reader) && !(reader == Reader::Etcd && has_text_after_marker)
    }

    /// Its bytes, whatever its label is.
    pub(super) fn decode(&self) -> Option<CertificateDer<'static>> {
        if !self.is_complete() {
            return None;
        }
        CertificateDer::from_pem_slice(self.with_label(CERTIFICATE).as_bytes()).ok()
    }

    /// Its text as the user has written it. `None` if it was cut off.
    pub(super) fn source(&self) -> Option<String> {
        self.end.map(|_| format!("{}\n", self.source))
    }

    /// Its text with the line ends LF.
    fn with_label(&self, label: &str) -> String {
        let body = self.body.replace("\r\n", "\n").replace('\r', "\n");
        format!("{BEGIN}{label}{DASHES}{body}{END}{label}{DASHES}\n")
    }
}

impl Defect {
    /// What is wrong, as the predicate of a sentence about the file, and the remedy.
    pub(super) fn description_and_advice(self) -> (&'static str, &'static str) {
        match self {
            Self::CarriageReturns => ("has the line ends CR", "Convert them to LF"),
            Self::JoinedBlocks => ("joins two blocks", "Add a line break between them"),
            Self::TextAfterMarker => ("has text after the dashes", "Add a line break there"),
            Self::ByteOrderMark => ("has a byte-order mark", "Save each file as ASCII before you join them"),
            Self::TextBeforeMarker => ("has characters before -----BEGIN", "Remove them"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{PemFile, Reader};

    const GOOD: &str = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";

    #[test]
    fn a_key_after_a_certificate_that_was_cut_off_is_not_published() {
        let file = format!("{GOOD}-----BEGIN CERTIFICATE-----\nAAAA\nKEY0\n-----END PRIVATE KEY-----\n");
        let published = PemFile::parse(&file).publishable_certificates();
        assert!(published.starts_with(GOOD) && !published.contains("KEY"), "{published}");
    }

    #[test]
    fn a_key_between_two_certificates_is_in_the_source_of_neither() {
        for key in [
            "-----BEGIN PRIVATE KEY-----\nKEY0\n-----END PRIVATE KEY-----",
            "-----BEGIN PRIVATE KEY-----\nKEY0",
            "KEY0",
        ] {
            let file = format!("{GOOD}{key}\n{GOOD}");
            let certificates =
                PemFile::parse(&file).all_blocks().into_iter().filter(super::Block::is_certificate);
            assert_eq!(certificates.filter_map(|block| block.source()).collect::<Vec<_>>(), [GOOD, GOOD]);
        }
    }

    #[test]
    fn an_encrypted_key_hides_the_one_after_it() {
        let key = |header: &str| {
            format!("-----BEGIN EC PRIVATE KEY-----\n{header}AAAA\n-----END EC PRIVATE KEY-----\n")
        };
        let plain = key("");
        let both = key("Proc-Type: 4,ENCRYPTED\n\n") + &key("");
        for reader in [Reader::Operator, Reader::Etcd] {
            assert!(PemFile::parse(&plain).private_key(reader).is_some());
            assert!(PemFile::parse(&both).private_key(reader).is_none());
        }
    }

    #[test]
    fn etcd_skips_blocks_that_the_operator_reads() {
        for file in [GOOD.replace('\n', "\r"), format!("{} # the root\n", GOOD.trim_end())] {
            let count = |reader| PemFile::parse(&file).certificates(reader).map(|all| all.len());
            assert_eq!((count(Reader::Operator), count(Reader::Etcd)), (Some(1), Some(0)), "{file:?}");
        }
    }

    #[test]
    fn markers_that_overlap_are_no_certificate() {
        for file in ["-----BEGIN -----END -----", "-----END X-----BEGIN X-----END X-----", "-----BEGIN é"] {
            assert!(PemFile::parse(file).certificates(Reader::Operator).is_none_or(|all| all.is_empty()));
        }
    }
}
