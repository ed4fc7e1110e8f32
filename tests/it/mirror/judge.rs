//! The judge of the mirror's histories, on histories that the tests make up.

/// Faults that the judge must find.
mod planted {
    use std::panic::catch_unwind;

    use quorate_etcd::ClusterId;
    use quorate_mirror::config::{Config, InitialSyncPolicy};
    use quorate_mirror::store::checkpoint::{Checkpoint, Position, SourceIdentity};
    use quorate_mirror::store::configs::StoredConfig;
    use quorate_real_etcd::Change;

    use crate::judge::{Verdict, judge, needless, only};

    fn change(revision: i64, key: &str, value: Option<&str>) -> Change {
        let value = value.map(|value| value.as_bytes().to_vec());
        Change { revision, key: key.as_bytes().to_vec(), value }
    }

    fn checkpoint(at: i64, revision: i64) -> Change {
        let source = SourceIdentity { cluster: ClusterId(1), term: 2, applied: 3 };
        let position = Position::Stream { revision, offset: 0 };
        let policy = InitialSyncPolicy::default();
        let config = StoredConfig::of(&Config::whole());
        let checkpoint = Checkpoint {
            counter: 1,
            position,
            last_change: None,
            source,
            config,
            policy,
            checked_through: 0,
        };
        let key = b"/__quorate/mirror/default/checkpoint".to_vec();
        Change { revision: at, key, value: Some(checkpoint.text()) }
    }

    fn verdict(target: &[Change]) -> Result<Verdict, String> {
        let source = [change(2, "a", Some("1")), change(3, "b", Some("1")), change(4, "a", None)];
        let judged = catch_unwind(|| judge(&source, target, |key| Some(key.to_vec()), |key| key != b"own"));
        judged.map_err(|panic| {
            panic.downcast::<String>().map_or_else(|_| String::new(), |text| text[..2].to_owned())
        })
    }

    #[test]
    fn what_is_written_again_is_counted() {
        let put = |at, value| change(at, "/a/k", Some(value));
        let once = [put(5, "1"), put(6, "2"), put(7, "1"), change(8, "/a/k", None), put(9, "1")];
        assert_eq!(needless(&once), 0);
        assert_eq!(needless(&[&once[..], &[put(10, "1"), checkpoint(11, 3), checkpoint(12, 3)]].concat()), 1);
    }

    #[test]
    fn what_others_do_is_not_judged() {
        let changes =
            [change(5, "/a/k", None), change(5, "/ab", None), checkpoint(5, 3), change(6, "/b/k", None)];
        assert_eq!(only(&changes, "default", "/a/"), [changes[0].clone(), changes[2].clone()]);
        assert_eq!(only(&changes, "other", "/b/"), changes[3..]);
    }

    #[test]
    fn the_judge_finds_what_is_wrong() {
        let (a, b, gone) = (change(5, "a", Some("1")), change(6, "b", Some("1")), change(7, "a", None));
        let good = [a.clone(), checkpoint(5, 2), b.clone(), checkpoint(6, 3), gone.clone(), checkpoint(7, 4)];
        assert_eq!(verdict(&good), Ok(Verdict { exact: 3, changes: 3, scans: 0 }));
        let ahead = [a.clone(), checkpoint(5, 3)];
        let behind = [a.clone(), checkpoint(5, 2), b, checkpoint(6, 4)];
        let apart = [a.clone(), checkpoint(6, 2)];
        let back = [a.clone(), checkpoint(5, 2), checkpoint(8, 1)];
        let foreign = [a, change(5, "own", Some("1")), checkpoint(5, 2)];
        for (wrong, invariant) in
            [(&ahead[..], "I1"), (&behind, "I1"), (&apart, "I2"), (&back, "I5"), (&foreign, "I7")]
        {
            assert_eq!(verdict(wrong), Err(invariant.to_owned()));
        }
    }
}
