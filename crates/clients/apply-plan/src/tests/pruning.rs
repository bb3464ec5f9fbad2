//! What `--prune` deletes, and in which order.

use super::{actions, plan};

const OWNER: &str = "owner = 'us'";

#[test]
fn only_what_the_owner_has_created_is_deleted() {
    let cases: [(&str, &[&str]); _] = [
        ("user ann; role night; group staff; policy allow; key a grant=manual@ann", &[]),
        ("user ann owner=them; policy allow owner=them; key a grant=apply:them:read@ann", &[]),
        ("user ann owner=us", &["user ann: delete, with its credentials"]),
        ("user ann; key a owner=us grant=apply:us:read@ann", &["key id-a: revoke the grant read"]),
        (
            "policy allow owner=us; group staff owner=us; user ann policy=allow group=staff",
            &[
                "group staff: take it from ann, and delete it",
                "policy allow: take it from ann, and delete it",
            ],
        ),
    ];
    for (cluster, expected) in cases {
        assert_eq!(plan(cluster, OWNER), expected, "{cluster}");
    }
}

#[test]
fn nothing_is_deleted_that_limits_or_is_named_by_what_remains() {
    let cases: [(&str, &[&str]); _] = [
        (
            "policy deny owner=us; user ann policy=deny",
            &["note: policy deny is not pruned: it has a Deny for ann"],
        ),
        (
            "policy deny; group staff owner=us policy=deny; user ann group=staff",
            &["note: group staff is not pruned: it has a Deny for ann"],
        ),
        (
            "policy allow owner=us; user ann boundary=allow",
            &["note: policy allow is not pruned: it is the boundary of ann"],
        ),
        (
            "policy allow owner=us; user ann owner=them policy=allow",
            &[
                "note: policy allow is not pruned: ann has it, and belongs to the file with the owner them",
            ],
        ),
        (
            "user ann owner=us; key a grant=apply:them:read@ann",
            &[
                "warning: user ann is not pruned: the grant apply:them:read on the key id-a names it. It keeps its access",
            ],
        ),
        // A reference from outside of every file keeps the name, but not the access.
        (
            "policy allow; policy deny; user ann owner=us policy=allow policy=deny; key a document=names/user/ann",
            &[
                "user ann: detach allow",
                "note: user ann is not pruned: the policy of the key id-a names it. It loses its credentials and policies instead",
            ],
        ),
        (
            "hidden ListGrants; user ann; key a grant=apply:us:read@ann",
            &["note: you may not list the grants of the key id-a"],
        ),
    ];
    for (cluster, expected) in cases {
        assert_eq!(plan(cluster, OWNER), expected, "{cluster}");
    }
}

#[test]
fn a_deletion_gives_nobody_more_rights_in_between() {
    for (cluster, expected) in [
        (
            "policy deny; group staff; user ann owner=us policy=deny group=staff",
            "RevokeCredentials, DeleteAccessKeys, RemoveUserFromGroup, DetachPolicy, DeleteUser",
        ),
        (
            "policy deny; role night owner=us policy=deny",
            "UpdateRole, RevokeSessions, DetachPolicy, DeleteRole",
        ),
        (
            "policy allow; group staff owner=us policy=allow; user ann group=staff",
            "RemoveUserFromGroup, RequireEmptyGroup, DetachPolicy, DeleteGroup",
        ),
    ] {
        assert_eq!(actions(cluster, OWNER), [expected], "{cluster}");
    }
}
