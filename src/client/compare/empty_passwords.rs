//! Finds the users whose password is empty, in a member's snapshot.
//!
//! Logins would show nothing while auth is off, and etcd 3.4.0 to 3.4.3 panic at the login of a user whom 3.3 has created.

use bcrypt::HashParts;

use super::lists::users_of;
use super::member::{Member, NotCompared};
use super::stored::read_password_hashes;
use crate::pace::{LONG_DEADLINE, wait_for_turn};

/// Costlier hashes are left out. etcd's default is 10, each step doubles the time, and this cost takes about a second.
const MAX_COST: u32 = 14;
/// The pages besides those of keys that are kept in memory, free ones included. That is enough for about 400,000 leases.
const MAX_KEPT_BYTES: usize = 32 << 20;
const TOO_MANY_PAGES: &str = "has too many leases or free pages for a check of its passwords; defragment the guests, or upgrade them to 3.5";

pub(super) async fn find_empty_passwords(
    member: &Member,
    is_large: bool,
) -> Result<Vec<Vec<u8>>, NotCompared> {
    // This request goes through the log, so the member has applied all earlier passwords afterwards.
    if users_of(member).await?.is_empty() {
        return Ok(Vec::new());
    }
    // Like the snapshot for a learner, this one may take long. A shorter deadline would leave large databases unchecked.
    let turn = wait_for_turn(1, is_large).await;
    let read = tokio::time::timeout(LONG_DEADLINE, read_password_hashes(member, MAX_KEPT_BYTES)).await;
    let hashes = read.map_err(|_| NotCompared::at(member.id, "does not send its database in time"))??;
    let hashes = hashes.ok_or_else(|| NotCompared::at(member.id, TOO_MANY_PAGES))?;
    drop(turn);
    let mut users = Vec::new();
    for (user, hash) in hashes {
        let is_empty = tokio::task::spawn_blocking(move || is_hash_of_empty_password(&hash)).await;
        if is_empty.map_err(|_| NotCompared::because("the check of a password was interrupted"))? {
            users.push(user);
        }
    }
    Ok(users)
}

fn is_hash_of_empty_password(hash: &[u8]) -> bool {
    let Ok(hash) = str::from_utf8(hash) else { return false };
    hash.parse::<HashParts>().is_ok_and(|parts| parts.get_cost() <= MAX_COST)
        && bcrypt::verify("", hash).is_ok_and(|matches| matches)
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_damaged_or_very_costly_hash_is_left_out() {
        let empty = bcrypt::hash("", 4).unwrap();
        assert!(super::is_hash_of_empty_password(empty.as_bytes()));
        let costly = empty.replace("$04$", "$31$");
        let wide = format!("$2a$04${}a", "é".repeat(26));
        for hash in [b"".as_slice(), b"\xff", costly.as_bytes(), wide.as_bytes()] {
            assert!(!super::is_hash_of_empty_password(hash), "{hash:?}");
        }
    }
}
