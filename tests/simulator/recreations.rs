//! An EtcdCluster is deleted and created again with `Adopt`, after each write of each operation.

use quorate_plan::invariants::checked_plan;
use quorate_support::seeds;
use quorate_support::size::quick_or_thorough;

use super::story::{acts, run_story};

/// The number of voters, and what happens then.
const OPERATIONS: [(usize, &str); 9] = [
    (1, "replicas 3"),
    (3, "replicas 5"),
    (3, "replicas 1"),
    (3, "pool none; replicas 5"),
    (3, "replace main-1 AddFirst New"),
    (3, "replace main-1 RemoveFirst Keep"),
    (3, "wipe main-1; wait 3000ms"),
    (3, "delete-volume main-1; delete-pod main-1"),
    (3, "crash garble main-1; work 9"),
];
/// Each operation has ended after this many writes.
const WRITES: u64 = 48;

#[test]
fn an_adoption_continues_from_every_state_of_an_operation() {
    let stride = quick_or_thorough(5, 1);
    let ways = ["reapply", "recreate"];
    let cases: Vec<_> = OPERATIONS.iter().flat_map(|operation| ways.map(|way| (operation, way))).collect();
    let failed = std::sync::Mutex::new(Vec::new());
    seeds::each(0..cases.len() as u64 * WRITES / stride, |seed| {
        let number = seed * stride;
        let ((voters, operation), way) = cases[usize::try_from(number / WRITES).unwrap()];
        let writes =
            "pass A crashes after write 1; wait 500ms; ".repeat(usize::try_from(number % WRITES).unwrap());
        let story = format!("create {voters} 3.6; settle; put; {operation}; {writes}{way}; settle; put");
        let violation = run_story(&acts(&story), checked_plan).violation;
        let case = format!("{operation}, {} writes, {way}", number % WRITES);
        failed.lock().unwrap().extend(violation.map(|violation| format!("{case}: {violation}")));
        false
    });
    let failed = failed.into_inner().unwrap();
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}
