//! Snapshots that the tests make up.

use quorate_etcd::bolt::Database;

#[test]
fn a_page_that_spans_the_file_and_names_itself_is_read_once() {
    struct Counted(Vec<u8>, std::rc::Rc<std::cell::Cell<usize>>);
    impl quorate_etcd::bolt::ReadAt for Counted {
        fn read_bytes(&self, offset: u64, length: usize) -> std::io::Result<Vec<u8>> {
            self.1.set(self.1.get() + length);
            Ok(self.0[usize::try_from(offset).unwrap()..][..length].to_vec())
        }
    }
    let file = tempfile::NamedTempFile::new().unwrap();
    drop(quorate_backup::bolt_writer::Writer::new(file.reopen().unwrap()).unwrap().finish().unwrap());
    let (mut bytes, read) = (std::fs::read(file.path()).unwrap(), std::rc::Rc::default());
    bytes.resize(1000 * 4096, 0);
    // The root, page 3, becomes a branch with 996 more pages and one row.
    let page = [
        &1_u16.to_le_bytes()[..],
        &1_u16.to_le_bytes(),
        &996_u32.to_le_bytes(),
        &[0; 8],
        &3_u64.to_le_bytes(),
    ]
    .concat();
    bytes[3 * 4096 + 8..][..page.len()].copy_from_slice(&page);
    assert!(
        Database::open(Counted(bytes, std::rc::Rc::clone(&read)), 1000 * 4096).unwrap().buckets().is_err()
    );
    assert!(read.get() < 3 * 1000 * 4096, "{} bytes", read.get());
}
