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

/// A mirror that has made this many steps, after which its target is restored; `None` if it has taken over by then.
fn restored_after(steps: usize) -> Option<Pair> {
    let mut pair = Pair::new(0, Config::whole(), Bug::None);
    pair.write(vec![("/key".to_owned(), Some("of the source".to_owned()), 0)]);
    put_and_delete(&mut pair);
    let backup = pair.target.clone();
    put_and_delete(&mut pair);
    pair.start(Mode::Follow, None);
    (0..steps).for_each(|_| pair.advance(0, false));
    if pair.target.stored(&MirrorId::new("default").unwrap().key("owner")).is_some() {
        return None;
    }
    pair.target = backup;
    pair.restored += 1;
    Some(pair)
}

/// After each step up to the takeover, the target is restored. After each further step, another client writes.
#[test]
fn a_count_is_repeated_after_a_restore_of_the_target() {
    const MAX_DELAY: usize = 40;
    let takeover = (0..WARM_UP).find(|steps| restored_after(*steps).is_none()).unwrap();
    assert!(takeover > 4, "the mirror has not counted");
    for steps in 0..takeover {
        for delay in 0..MAX_DELAY {
            let mut pair = restored_after(steps).unwrap();
            (0..delay).for_each(|_| pair.advance(0, false));
            make_foreign(&mut pair, "/key");
            (0..WARM_UP).for_each(|round| calm_round(&mut pair, round));
            let value = pair.target.stored(b"/key").unwrap().value;
            let journal = pair.journal.join("\n");
            assert!(STRANGERS.contains(&value.as_slice()), "after {steps} and {delay} steps:\n{journal}");
        }
    }
}

/// In this history the restored target has caught up by the takeover, so only the read before it shows the restore.
#[test]
fn a_count_is_repeated_although_the_restored_target_catches_up() {
    let report = history(2_070_573_983, Bug::None);
    assert_eq!(report.violation, None, "{}", report.journal.join("\n"));
    assert!(report.journal.iter().any(|line| line == "target restored"), "the seed has another history");
}
