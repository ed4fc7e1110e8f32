//! What `cargo verify` runs. It must stay within ten minutes on two cores; everything else that needs a program
//! belongs to `cargo verify --full`.
//!
//! A filter is the beginning of a test's name. One that matches no test fails the run.

/// Filters for one test target.
pub(crate) struct Tests {
    pub(crate) target: &'static str,
    pub(crate) only: &'static [&'static str],
    pub(crate) except: &'static [&'static str],
}

/// The main tests that need a program, such as etcd or Helm.
pub(crate) const TESTS: &[Tests] = &[
    Tests { target: "helm", only: &["alerts::", "chart::"], except: &[] },
    Tests {
        target: "etcd",
        only: &[
            // Compare and monitor members
            "hashes::",
            "heartbeat::",
            "logins::",
            // Look inside
            "diagnosis::",
            // Back up and restore
            "backup::",
            "hosts::",
            "identities::",
            "moments::every_revision",
            "outages::",
            "restore_defaults::",
            "save_defaults::",
            "snapshots::",
            "stores::",
            "undo::the_last_deletion",
            // Mirror
            "mirror::approvals::",
            "mirror::copies::",
            "mirror::defaults::",
            "mirror::foreign::",
            "mirror::keys::",
            "mirror::kills::kills_at_any_moment",
            "mirror::locks::a_switchover_keeps_the_order",
            "mirror::locks::only_leases",
            "mirror::realignments::the_active_site_is_restored_from_when_it_followed",
            "mirror::sites::a_lost_site_is_given_up",
            "mirror::switch::sites_are_switched_under_load",
            "mirror::touched_follower::",
        ],
        except: &[
            "hashes::cost::no_layout",
            "hashes::many_keys",
            "hashes::members_of_two_minors",
            "diagnosis::incidents::",
            "diagnosis::kubernetes::",
            "backup::a_bucket_",
            "outages::an_unanswered_request",
            "backup::a_backup_that_is_killed_after_any_request",
        ],
    },
    Tests { target: "guard_etcd", only: &["orders::", "refusals::", "rollback::", "wipes::"], except: &[] },
];

/// The stories, on one Kubernetes 1.34.
pub(crate) const STORIES: &[&str] = &[
    // Create
    "sizes::three_members_of_3_6",
    "manual::every_page_with_commands",
    "manual::readme",
    "manual::tutorial",
    "bad_input::the_apiserver_refuses",
    // Scale
    "scaling::from_3_to_5_to_3_members",
    // Heal
    "heal::a_member_with_a_wiped_volume",
    "heal::two_wiped_members",
    "faults::ill::the_clients_of_a_member",
    "witnesses::a_replacement",
    "comparisons::a_compaction_on_demand",
    "campaign::a_repair_leaves",
    "precedence::the_only_voter",
    "recovery::pods_that_are_deleted",
    // Replace
    "replace::every_member_is_replaced",
    // Roll out
    "rollout::an_edit_reaches_every_member",
    "edits::a_restart_is_announced",
    // Delete and adopt
    "existing_volumes::a_protected_cluster",
    // Share
    "users::defaults::tenants",
    // Back up and restore
    "backup::a_new_cluster_starts",
    "backup::an_etcd_restore_puts",
    // Mirror
    "mirror::a_cluster_is_mirrored",
];
