//! A target that is restored while a mirror starts.

use quorate_mirror::config::{Config, MirrorId};
use quorate_mirror::engine::machine::Mode;

use super::etcd::Change;
use super::{Bug, Pair, STRANGERS, WARM_UP, calm_round, history, make_foreign};

/// Raises the target's revision, and leaves it without keys.
fn put_and_delete(pair: &mut Pair) {
    for value in [Some(b"1".to_vec()), None] {
        pair.target.write(vec![Change { key: b"/other".to_vec(), value, lease: 0 }]);
    }
}

/// After each step up to the takeover, the target is restored. Another client then writes at a revision that the count has seen.
#[test]
fn a_count_is_repeated_after_a_restore_of_the_target() {
    let owner = MirrorId::new("default").unwrap().key("owner");
    for steps in 0.. {
        let mut pair = Pair::new(0, Config::whole(), Bug::None);
        pair.write(vec![("/key".to_owned(), Some("of the source".to_owned()), 0)]);
        put_and_delete(&mut pair);
        let backup = pair.target.clone();
        put_and_delete(&mut pair);
        pair.start(Mode::Follow, None);
        (0..steps).for_each(|_| pair.advance(0, false));
        if pair.target.stored(&owner).is_some() {
            assert!(steps > 4, "the mirror has not counted");
            return;
        }
        assert!(steps < WARM_UP, "the mirror does not take over");

        pair.target = backup;
        pair.restored += 1;
        make_foreign(&mut pair, "/key");
        (0..WARM_UP).for_each(|round| calm_round(&mut pair, round));
        let value = pair.target.stored(b"/key").unwrap().value;
        assert!(STRANGERS.contains(&value.as_slice()), "after {steps} steps:\n{}", pair.journal.join("\n"));
    }
}

/// In this history the restored target has caught up by the takeover, so only the read before it shows the restore.
#[test]
fn a_count_is_repeated_although_the_restored_target_catches_up() {
    let report = history(2_070_573_983, Bug::None);
    assert_eq!(report.violation, None, "{}", report.journal.join("\n"));
    assert!(report.journal.iter().any(|line| line == "target restored"), "the seed has another history");
}
