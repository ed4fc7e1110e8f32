use expect_test::{Expect, expect};

use super::*;
use crate::exit::Exit;
use crate::status::fleet::Fleet;

fn check(cluster: &EtcdCluster, exit: Exit, expected: &Expect) {
    expected.assert_eq(&render_details(cluster, &Related::default(), &samples::style()));
    assert_eq!(summarize(cluster).exit(), exit);
}

#[test]
fn healthy() {
    check(
        &samples::healthy(),
        Exit::Done,
        &expect![[r#"
            main (default)  3.6.18  cluster 3f2a9c01be77d0e4  40d  ● HEALTHY - serving, can lose 1 member
            Quorum    ■ ■ ■  3/3 voters healthy, quorum 2, can lose 1
            Leader    main-1 (term 12)      Revision 18,233,412
            DB        ██░░░░░░░░░░░░░░░░░░░░░░  212Mi of 2Gi quota (10 %)
            Spec      up to date      Certificates ok

            MEMBER  ROLE      HEALTH  NODE      VERSION  DB
            main-0  follower  ok      worker-1  3.6.18   212Mi
            main-1  leader    ok      worker-2  3.6.18   212Mi
            main-2  follower  ok      worker-3  3.6.18   212Mi

            What now  Nothing to do.
        "#]],
    );
}

#[test]
fn a_newer_patch_than_the_cluster_has_is_named() {
    let mut cluster = samples::healthy();
    cluster.status.as_mut().unwrap().version.as_mut().unwrap().resolved = "3.6.14".to_owned();
    let text = render_details(&cluster, &Related::default(), &samples::style());
    assert!(text.contains("Defect    In etcd 3.6.14,") && text.contains(r#"{"version":"3.6.18"}"#), "{text}");
    assert!(text.ends_with("What now  Upgrade etcd, as shown above.\n"), "{text}");
    assert!(render_overview(&[&cluster], false, &samples::style()).contains("etcd has known defects"));

    // The members run the newest patch, from an image with a digest.
    cluster.status.as_mut().unwrap().version.as_mut().unwrap().digest = Some("sha256:1".to_owned());
    let text = render_details(&cluster, &Related::default(), &samples::style());
    assert!(text.contains("etcd 3.6.18 is out: set spec.version to it\n"), "{text}");
}

#[test]
fn the_last_repair_is_shown_with_its_node() {
    let mut cluster = samples::healthy();
    let repairs = serde_json::json!({"counts": {"DataDiffer": 2, "MemberDown": 1}, "last": {
        "time": "2026-02-09T21:00:00Z", "member": "main-2", "memberID": "2", "node": "worker-3",
        "cause": "DataDiffer", "message": "its data differ", "replacement": "main-2-r1",
    }});
    cluster.status.as_mut().unwrap().repairs = serde_json::from_value(repairs).unwrap();
    let text = render_details(&cluster, &Related::default(), &samples::style());
    let line = "Repair    main-2 on the node worker-3 (DataDiffer), 3h ago; the last of 3\n";
    assert!(text.contains(line), "{text}");
}

#[test]
fn a_single_member_is_healthy_by_choice() {
    check(
        &samples::single(),
        Exit::Done,
        &expect![[r#"
            main (default)  3.6.18  cluster 3f2a9c01be77d0e4  40d  ● HEALTHY - serving, a single member
            Quorum    ■  1/1 voters healthy, quorum 1, can lose 0
            Leader    main-0 (term 12)      Revision 18,233,412
            DB        ██░░░░░░░░░░░░░░░░░░░░░░  212Mi of 2Gi quota (10 %)
            Spec      up to date      Certificates ok

            MEMBER  ROLE    HEALTH  NODE      VERSION  DB
            main-0  leader  ok      worker-1  3.6.18   212Mi

            What now  Nothing to do.
        "#]],
    );
}

#[test]
fn an_empty_cluster_beside_kept_volumes_is_not_called_healthy() {
    check(
        &samples::beside_kept_volumes(),
        Exit::Done,
        &expect![[r#"
            main (default)  3.6.18  cluster 3f2a9c01be77d0e4  40d  ● UNDECIDED - serving, volumes of an earlier cluster of this name exist: adopt, keep or delete them
            Quorum    ■ ■ ■  3/3 voters healthy, quorum 2, can lose 1
            Leader    main-1 (term 12)      Revision 18,233,412
            DB        ██░░░░░░░░░░░░░░░░░░░░░░  212Mi of 2Gi quota (10 %)
            Spec      up to date      Certificates ok

            MEMBER  ROLE      HEALTH  NODE      VERSION  DB
            main-0  follower  ok      worker-1  3.6.18   212Mi
            main-1  leader    ok      worker-2  3.6.18   212Mi
            main-2  follower  ok      worker-3  3.6.18   212Mi

            What now  ForeignVolume: Volumes of an earlier EtcdCluster main exist: main-0 (of 7f0c2f5e). (12m)
            Details   They are left alone.
                      More: kubectl quorate explain ForeignVolume
        "#]],
    );
    // `health` prints the same.
    let (word, phrase) = crate::status::state_and_phrase(&samples::beside_kept_volumes());
    assert_eq!((word, phrase.contains("adopt, keep or delete")), ("UNDECIDED", true));
}

#[test]
fn a_roll_out_comes_before_the_member_that_it_has_stopped() {
    let mut cluster = samples::degraded();
    let conditions = &mut cluster.status.as_mut().unwrap().conditions;
    conditions.retain(|one| one.type_ != condition::UP_TO_DATE);
    let roll_out = samples::condition(
        "UpToDate",
        "False",
        "RollingOut",
        "Members restart (e.g. main-2). One at a time.",
    );
    conditions.push(serde_json::from_value(roll_out).unwrap());
    let text = render_details(&cluster, &Related::default(), &samples::style());
    assert!(text.contains("What now  RollingOut: Members restart (e.g. main-2). ("), "{text}");
}

/// If the cluster cannot go on without a decision, the operator reports Stalled.
#[test]
fn a_decision_that_is_waited_for_is_named_in_the_headline() {
    let mut cluster = samples::beside_kept_volumes();
    let conditions = &mut cluster.status.as_mut().unwrap().conditions;
    let stalled = Condition { type_: condition::STALLED.to_owned(), ..conditions.last().unwrap().clone() };
    conditions.push(stalled);
    let verdict = summarize(&cluster);
    assert_eq!((verdict.exit(), verdict.state), (Exit::Degraded, State::Degraded));
    assert!(verdict.phrase.contains("adopt, keep or delete"), "{}", verdict.phrase);
}

#[test]
fn one_member_down() {
    check(
        &samples::degraded(),
        Exit::Degraded,
        &expect![[r#"
            main (default)  3.6.18  cluster 3f2a9c01be77d0e4  40d  ● DEGRADED - serving, one failure from outage
            Quorum    ■ ■ □  2/3 voters healthy, quorum 2, can lose 0
            Leader    main-1 (term 12)      Revision 18,233,412
            DB        ████████████████████░░░░  1.7Gi of 2Gi quota (85 %)
            Spec      up to date      Certificates ok

            MEMBER  ROLE      HEALTH         NODE      VERSION  DB
            main-0  follower  ok             worker-1  3.6.18   212Mi
            main-1  leader    ok             worker-2  3.6.18   212Mi
            main-2  -         Unschedulable  worker-3  -        -      0/3 nodes have room

            Also      OneFailureFromOutage: 2 of 3 voters are healthy: one more failure costs quorum. (12m)
            What now  MemberDown: main-2 is down since its node has no room for it. (12m)
            Details   The operator waits for the node. Free memory on worker-3.
                      More: kubectl quorate explain MemberDown
        "#]],
    );
}

#[test]
fn quorum_lost() {
    check(
        &samples::quorum_lost(),
        Exit::Unavailable,
        &expect![[r#"
            main (default)  3.6.18  cluster 3f2a9c01be77d0e4  40d  ● UNAVAILABLE - quorum lost
            Quorum    ■ □ □  1/3 voters healthy, quorum 2, 1 short
            Leader    none (term 12)      Revision 18,233,412
            DB        ██░░░░░░░░░░░░░░░░░░░░░░  212Mi of 2Gi quota (10 %)
            Alarms    NOSPACE main-0
            Spec      up to date      Certificates ok

            MEMBER  ROLE  HEALTH      NODE      VERSION  DB
            main-0  -     ok          worker-1  3.6.18   212Mi
            main-1  -     DataLost    worker-3  -        -      the volume is empty
            main-2  -     MemberDown  worker-3  -        -      dial tcp 10.0.3.7:2379: i/o timeout

            What now  QuorumLost: 1 of 3 voters answers (main-0), 2 are needed. (12m)
            Details   Nothing is changed automatically. Bring back the node of main-2.
                      More: kubectl quorate explain QuorumLost
        "#]],
    );
}

#[test]
fn the_command_for_a_recovery_is_added_if_foreign_voters_have_cost_the_quorum() {
    let mut cluster = samples::quorum_lost();
    let stalled = samples::condition("Stalled", "True", "QuorumLost", "Quorum is lost.");
    cluster.status.as_mut().unwrap().conditions.push(serde_json::from_value(stalled).unwrap());
    let text = render_details(&cluster, &Related::default(), &samples::style());
    assert!(text.ends_with("More: kubectl quorate explain QuorumLost\n"), "{text}");
    let foreign = serde_json::json!([{"memberID": "f", "peerURL": "https://f:2380", "learner": false}]);
    cluster.status.as_mut().unwrap().foreign_members = serde_json::from_value(foreign).unwrap();
    let text = render_details(&cluster, &Related::default(), &samples::style());
    assert!(text.ends_with("Run: kubectl quorate recover main -n default\n"), "{text}");
}

#[test]
fn data_lost_stalls() {
    check(
        &samples::stalled(),
        Exit::Unavailable,
        &expect![[r#"
            main (default)  3.6.18  cluster 3f2a9c01be77d0e4  40d  ● STALLED - a member has lost its data; you have to act
            Quorum    □ □ □  0/3 voters healthy, quorum 2, 2 short
            Spec      up to date      Certificates ok

            MEMBER  ROLE  HEALTH    NODE      VERSION  DB
            main-0  -     DataLost  worker-3  -        -   the volume is empty
            main-1  -     DataLost  worker-3  -        -   the volume is empty
            main-2  -     DataLost  worker-3  -        -   the volume is empty

            What now  DataLost: The volumes of main-0, main-1 and main-2 hold no data any more. (12m)
            Details   Nothing is started empty. Restore a backup into a new EtcdCluster.
                      More: kubectl quorate explain DataLost
        "#]],
    );
}

#[test]
fn bootstrapping() {
    check(
        &samples::bootstrapping(),
        Exit::Unavailable,
        &expect![[r#"
            main (default)  3.6.18  40d  ● STARTING - bootstrap, 0 of 3 members healthy
            Quorum    □ □ □  0/3 voters healthy, quorum 2, 2 short

            MEMBER  ROLE  HEALTH         NODE      VERSION  DB
            main-0  -     Bootstrapping  worker-1  -        -
            main-1  -     Bootstrapping  worker-2  -        -   pulling the image
            main-2  -     Bootstrapping  -         -        -   waiting for a node

            What now  Unschedulable: main-2 waits for a node: 0/3 nodes have room. (12m)
            Details   The operator waits. Add a node.
                      More: kubectl quorate explain Unschedulable
        "#]],
    );
}

#[test]
fn paused() {
    check(
        &samples::paused(),
        Exit::Done,
        &expect![[r#"
            main (default)  3.6.18  cluster 3f2a9c01be77d0e4  40d  ● PAUSED - serving, the operator changes nothing
            Quorum    ■ ■ ■  3/3 voters healthy, quorum 2, can lose 1
            Leader    main-1 (term 12)      Revision 18,233,412
            DB        ██░░░░░░░░░░░░░░░░░░░░░░  212Mi of 2Gi quota (10 %)
            Spec      up to date      Certificates ok

            MEMBER  ROLE      HEALTH  NODE      VERSION  DB
            main-0  follower  ok      worker-1  3.6.18   212Mi
            main-1  leader    ok      worker-2  3.6.18   212Mi
            main-2  follower  ok      worker-3  3.6.18   212Mi

            What now  PausedByUser: spec.paused is true: the operator changes nothing. (12m)
            Details   Set it to false to continue.
                      More: kubectl quorate explain PausedByUser
        "#]],
    );
}

#[test]
fn asleep() {
    check(
        &samples::asleep(),
        Exit::Unavailable,
        &expect![[r#"
            main (default)  3.6.18  cluster 3f2a9c01be77d0e4  40d  ● ASLEEP - all members are stopped, their data are kept
            Quorum    □ □ □  0/3 voters healthy, quorum 2, 2 short
            Leader    main-1 (term 12)      Revision 18,233,412
            DB        ██░░░░░░░░░░░░░░░░░░░░░░  212Mi of 2Gi quota (10 %)

            MEMBER  ROLE  HEALTH      NODE  VERSION  DB
            main-0  -     Hibernated  -     3.6.18   -
            main-1  -     Hibernated  -     3.6.18   -
            main-2  -     Hibernated  -     3.6.18   -

            What now  Hibernated: spec.state is Hibernated: no member runs, and the volumes are kept. (12m)
            Details   To wake the cluster, set spec.state to Running.
                      More: kubectl quorate explain Hibernated
        "#]],
    );
}

#[test]
fn paused_while_it_starts() {
    let mut cluster = samples::bootstrapping();
    let paused = samples::paused().status.unwrap().conditions.pop().unwrap();
    cluster.status.as_mut().unwrap().conditions.push(paused);
    check(
        &cluster,
        Exit::Unavailable,
        &expect![[r#"
            main (default)  3.6.18  40d  ● PAUSED - not started yet, the operator changes nothing
            Quorum    □ □ □  0/3 voters healthy, quorum 2, 2 short

            MEMBER  ROLE  HEALTH         NODE      VERSION  DB
            main-0  -     Bootstrapping  worker-1  -        -
            main-1  -     Bootstrapping  worker-2  -        -   pulling the image
            main-2  -     Bootstrapping  -         -        -   waiting for a node

            Also      Unschedulable: main-2 waits for a node: 0/3 nodes have room. The operator waits. Add a node. (12m)
            What now  PausedByUser: spec.paused is true: the operator changes nothing. (12m)
            Details   Set it to false to continue.
                      More: kubectl quorate explain PausedByUser
        "#]],
    );
}

#[test]
fn just_created() {
    check(
        &samples::just_created(),
        Exit::Unavailable,
        &expect![[r#"
        main (default)  3.6  40d  ● PENDING - the operator has not seen it yet

        What now  Wait a few seconds. If it stays like this, the operator is not running, or does not watch this namespace: kubectl get deployments -A -l app.kubernetes.io/name=quorate
    "#]],
    );
}

#[test]
fn only_the_intent_is_recorded() {
    check(
        &samples::recorded(),
        Exit::Unavailable,
        &expect![[r#"
        main (default)  3.6.18  40d  ● STARTING - bootstrap

        What now  Check again in a few seconds.
    "#]],
    );
}

#[test]
fn a_learner_a_newer_spec_and_hostile_text() {
    check(
        &samples::odd(),
        Exit::Done,
        &expect![[r#"
            main (default)  3.6.18  cluster 3f2a9c01be77d0e4  40d  ● HEALTHY - serving, a single member
            Quorum    ■ ◇  1/1 voters healthy, quorum 1, can lose 0, 1 learner
            Leader    main-1 (term 12)      Revision 18,233,412
            DB        plenty
            Spec      changed, not seen by the operator yet      Certificates ok

            MEMBER  ROLE     HEALTH   NODE      VERSION  DB
            main-0  leader   ok       worker-1  3.6.18   212Mi
            main-3  learner  Joining  -         3.6.18   -       [2Jcatching up 64 %

            Also      NewThing: FromTheFuture is False. (12m)
            What now  RollingOut: 0 of 1 members run this spec. (12m)
                      More: kubectl quorate explain RollingOut
        "#]],
    );
}

#[test]
fn a_growing_cluster_is_degraded_only_if_a_member_fails() {
    let verdict = summarize(&samples::growing("Scaling"));
    assert_eq!((verdict.state.word(), verdict.phrase.as_str()), ("SCALING", "serving, can lose 1 member"));
    assert_eq!(
        verdict.exit(),
        Exit::Degraded,
        "scripts wait for the exit code 0 until all members are there"
    );
    assert_eq!(summarize(&samples::growing("EtcdFailed")).state, State::Degraded);
}

#[test]
fn being_deleted() {
    let mut cluster = samples::healthy();
    cluster.metadata.deletion_timestamp = cluster.metadata.creation_timestamp.clone();
    check(
        &cluster,
        Exit::Degraded,
        &expect![[r#"
            main (default)  3.6.18  cluster 3f2a9c01be77d0e4  40d  ● DELETING - being deleted
            Quorum    ■ ■ ■  3/3 voters healthy, quorum 2, can lose 1
            Leader    main-1 (term 12)      Revision 18,233,412
            DB        ██░░░░░░░░░░░░░░░░░░░░░░  212Mi of 2Gi quota (10 %)
            Spec      up to date      Certificates ok

            MEMBER  ROLE      HEALTH  NODE      VERSION  DB
            main-0  follower  ok      worker-1  3.6.18   212Mi
            main-1  leader    ok      worker-2  3.6.18   212Mi
            main-2  follower  ok      worker-3  3.6.18   212Mi

            What now  Nothing: it is being deleted.
        "#]],
    );
}

#[test]
fn in_ascii() {
    let style = Style { ascii: true, ..samples::style() };
    let text = render_details(&samples::degraded(), &Related::default(), &style);
    assert!(text.is_ascii(), "{text}");
    expect![[r#"
        main (default)  3.6.18  cluster 3f2a9c01be77d0e4  40d  * DEGRADED - serving, one failure from outage
        Quorum    # # .  2/3 voters healthy, quorum 2, can lose 0
        Leader    main-1 (term 12)      Revision 18,233,412
        DB        ####################----  1.7Gi of 2Gi quota (85 %)
        Spec      up to date      Certificates ok

        MEMBER  ROLE      HEALTH         NODE      VERSION  DB
        main-0  follower  ok             worker-1  3.6.18   212Mi
        main-1  leader    ok             worker-2  3.6.18   212Mi
        main-2  -         Unschedulable  worker-3  -        -      0/3 nodes have room

        Also      OneFailureFromOutage: 2 of 3 voters are healthy: one more failure costs quorum. (12m)
        What now  MemberDown: main-2 is down since its node has no room for it. (12m)
        Details   The operator waits for the node. Free memory on worker-3.
                  More: kubectl quorate explain MemberDown
    "#]]
    .assert_eq(&text);
}

#[test]
fn in_colour() {
    let style = Style { color: true, ..samples::style() };
    expect![[r#"
        ESC[1mmainESC[0m (default)  3.6.18  cluster 3f2a9c01be77d0e4  40d  ESC[33m● DEGRADEDESC[0m - serving, one failure from outage
        Quorum    ESC[32m■ESC[0m ESC[32m■ESC[0m ESC[31m□ESC[0m  2/3 voters healthy, quorum 2, can lose 0
        Leader    main-1 (term 12)      Revision 18,233,412
        DB        ESC[33m████████████████████ESC[0mESC[2m░░░░ESC[0m  1.7Gi of 2Gi quota (85 %)
        Spec      up to date      Certificates ok

        ESC[2mMEMBERESC[0m  ESC[2mROLEESC[0m      ESC[2mHEALTHESC[0m         ESC[2mNODEESC[0m      ESC[2mVERSIONESC[0m  ESC[2mDBESC[0m
        main-0  follower  ESC[32mokESC[0m             worker-1  3.6.18   212Mi
        main-1  leader    ESC[32mokESC[0m             worker-2  3.6.18   212Mi
        main-2  ESC[2m-ESC[0m         ESC[31mUnschedulableESC[0m  worker-3  ESC[2m-ESC[0m        ESC[2m-ESC[0m      0/3 nodes have room

        Also      OneFailureFromOutage: 2 of 3 voters are healthy: one more failure costs quorum. (12m)
        What now  MemberDown: main-2 is down since its node has no room for it. (12m)
        Details   The operator waits for the node. Free memory on worker-3.
                  ESC[2mMore: kubectl quorate explain MemberDownESC[0m
    "#]].assert_eq(&render_details(&samples::degraded(), &Related::default(), &style).replace('\u{1b}', "ESC"));
}

#[test]
fn colour_changes_no_alignment() {
    let plain = render_details(&samples::quorum_lost(), &Related::default(), &samples::style());
    let mut colored = render_details(
        &samples::quorum_lost(),
        &Related::default(),
        &Style { color: true, ..samples::style() },
    );
    for code in ["0", "1", "2", "31", "32", "33"] {
        colored = colored.replace(&format!("\u{1b}[{code}m"), "");
    }
    assert_eq!(plain, colored);
}

#[test]
fn on_a_narrow_terminal() {
    let style = Style { width: Some(100), ..samples::style() };
    expect![[r#"
        main (default)  3.6.18  cluster 3f2a9c01be77d0e4  40d  ● UNAVAILABLE - quorum lost
        Quorum    ■ □ □  1/3 voters healthy, quorum 2, 1 short
        Leader    none (term 12)      Revision 18,233,412
        DB        ██░░░░░░░░░░░░░░░░░░░░░░  212Mi of 2Gi quota (10 %)
        Alarms    NOSPACE main-0
        Spec      up to date      Certificates ok

        MEMBER  ROLE  HEALTH      NODE      VERSION  DB
        main-0  -     ok          worker-1  3.6.18   212Mi
        main-1  -     DataLost    worker-3  -        -      the volume is empty
        main-2  -     MemberDown  worker-3  -        -      dial tcp 10.0.3.7:2379: i/o timeout

        What now  QuorumLost: 1 of 3 voters answers (main-0), 2 are needed. (12m)
        Details   Nothing is changed automatically. Bring back the node of main-2.
                  More: kubectl quorate explain QuorumLost
    "#]]
    .assert_eq(&render_details(&samples::quorum_lost(), &Related::default(), &style));
}

#[test]
fn many_clusters_worst_first() {
    let mut clusters =
        vec![samples::healthy(), samples::degraded(), samples::quorum_lost(), samples::just_created()];
    for (cluster, name) in clusters.iter_mut().zip(["alpha", "beta", "gamma", "delta"]) {
        cluster.metadata.name = Some(name.to_owned());
    }
    expect![[r#"
        NAMESPACE  NAME   STATE        MEMBERS  LEADER  VERSION  DB         AGE  WHAT
        default    gamma  UNAVAILABLE  1/3      -       3.6.18   212Mi/2Gi  40d  quorum lost
        default    delta  PENDING      -        -       3.6      -          40d  the operator has not seen it yet
        default    beta   DEGRADED     2/3      main-1  3.6.18   1.7Gi/2Gi  40d  serving, one failure from outage
        default    alpha  HEALTHY      3/3      main-1  3.6.18   212Mi/2Gi  40d  serving, can lose 1 member
    "#]].assert_eq(&render_overview(&Fleet::of(&clusters, true).listed, true, &samples::style()));
    expect![[r#"
        NAME   STATE     MEMBERS  LEADER  VERSION  DB         AGE  WHAT
        beta   DEGRADED  2/3      main-1  3.6.18   1.7Gi/2Gi  40d  serving, one failure from outage
        alpha  HEALTHY   3/3      main-1  3.6.18   212Mi/2Gi  40d  serving, can lose 1 member
    "#]]
    .assert_eq(&render_overview(&Fleet::of(&clusters[..2], true).listed, false, &samples::style()));
}

#[test]
fn a_change_in_one_line() {
    expect!["default/main DEGRADED - serving, one failure from outage. MemberDown: main-2 is down since its node has no room for it. The operator waits for the node. Free memory on worker-3."].assert_eq(&render_change_line(&samples::degraded()));
    expect!["default/main HEALTHY - serving, can lose 1 member"]
        .assert_eq(&render_change_line(&samples::healthy()));
}

#[test]
fn a_stalled_schedule_of_a_healthy_cluster_is_something_to_do() {
    let backups =
        Backups { line: "none yet".to_owned(), problem: Some("It never runs.".to_owned()), last: Vec::new() };
    assert!(
        render_details(
            &samples::healthy(),
            &Related { backups: Some(backups), ..Related::default() },
            &samples::style()
        )
        .ends_with("What now  It never runs.\n")
    );
}

#[test]
fn a_fence_is_shown_and_only_one_without_a_mirror_is_to_be_lifted() {
    let mut cluster = samples::healthy();
    cluster.status.as_mut().unwrap().fenced_by = vec!["dc".to_owned()];
    let of_follower = render_details(&cluster, &Related::default(), &samples::style());
    assert!(of_follower.contains("Fence     applications cannot write mirrored keys (mirror ID dc)\n"));
    assert!(!of_follower.contains("unfence"), "{of_follower}");
    let related = Related { orphaned_fences: vec!["dc".to_owned()], ..Related::default() };
    assert!(render_details(&cluster, &related, &samples::style()).ends_with("--id=dc\n"));
}

#[test]
fn tenants_without_auth_are_not_nothing_to_do() {
    let mut cluster = samples::healthy();
    let access = serde_json::json!({"namespaces": [{"name": "shop", "prefixes": ["/shop/"]}]});
    cluster.spec.access = Some(serde_json::from_value(access).unwrap());
    for (enabled, advice) in [(false, "spec.access allows EtcdUsers"), (true, "Nothing to do")] {
        cluster.spec.auth.enabled = Some(enabled);
        let shown = render_details(&cluster, &Related::default(), &samples::style());
        assert!(shown.contains(advice), "{shown}");
    }
}

#[test]
fn withdrawn_access_that_goes_on_is_shown_until_it_ends() {
    let mut cluster = samples::healthy();
    let pending = serde_json::json!({"type": "RevocationPending", "status": "True", "reason": "RollOutPending",
        "message": "Access was withdrawn. The restart begins at noon.", "lastTransitionTime": "2026-01-02T03:04:05Z"});
    cluster.status.as_mut().unwrap().conditions.push(serde_json::from_value(pending).unwrap());
    let shown = render_details(&cluster, &Related::default(), &samples::style());
    assert!(shown.contains("The restart begins at noon.") && !shown.contains("Nothing to do"), "{shown}");
}

#[test]
fn a_site_says_whether_it_leads_or_follows_and_why_its_mirror_is_stalled() {
    use serde_json::{Value, json};
    let shown = |namespace: &str, cluster: Value, status: Value| {
        let sites = json!([{"name": "south", "clusterRef": cluster}, {"name": "north"}]);
        let metadata = json!({"name": "dc", "namespace": namespace});
        let mirror =
            json!({"metadata": metadata, "spec": {"sites": sites, "active": "north"}, "status": status});
        let related =
            Related { mirrors: vec![serde_json::from_value(mirror).unwrap()], ..Related::default() };
        render_details(&samples::healthy(), &related, &samples::style())
    };
    let main = || json!({"name": "main"});
    let switching = shown("default", main(), json!({"source": "south", "phase": "Switching"}));
    assert!(switching.contains("Mirror    south leads north (EtcdMirror dc, Switching)\n"), "{switching}");
    assert!(switching.ends_with("Nothing to do.\n"), "{switching}");
    let new = shown("other", json!({"name": "main", "namespace": "default"}), Value::Null);
    assert!(new.contains("Mirror    south follows north (EtcdMirror other/dc, Pending)\n"), "{new}");

    let stalled = json!({"conditions": [{"type": "Stalled", "status": "True", "reason": "TargetDiffers",
        "message": "Approve the plan.", "lastTransitionTime": "2026-01-02T03:04:05Z"}]});
    let own = shown("default", main(), stalled.clone());
    assert!(own.ends_with("What now  EtcdMirror dc: Approve the plan.\n"), "{own}");
    let of_a_namesake = shown("other", main(), stalled);
    assert!(!of_a_namesake.contains("Mirror"), "{of_a_namesake}");
}

#[test]
fn an_error_that_several_messages_quote_is_printed_once() {
    let mut cluster = samples::quorum_lost();
    let status = cluster.status.as_mut().unwrap();
    let refusal = |name: &str| {
        format!(
            "The Pod {name} was refused: exceeded quota: compute, requested: pods=1, used: pods=1, limited: pods=1."
        )
    };
    for member in &mut status.members {
        member.message = Some(refusal(&member.name));
    }
    for condition in &mut status.conditions {
        condition.message = format!("{} is affected. {}", condition.type_, refusal("main-1"));
    }
    let text = render_details(&cluster, &Related::default(), &samples::style());
    assert_eq!(text.matches("requested:").count(), 1, "{text}");
}
