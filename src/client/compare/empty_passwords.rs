//! Finds the users whose password is empty, in a member's snapshot.
//!
//! Logins would show nothing while auth is off, and etcd 3.4.0 to 3.4.3 panic at the login of a user whom 3.3 has created.

use bcrypt::HashParts;

use super::member::{Member, NotCompared};
use super::stored::read_password_hashes;
use crate::pace::{LONG_DEADLINE, wait_for_turn};

/// Costlier hashes are left out. etcd's default is 10, each step doubles the time, and this cost takes about a second.
const MAX_COST: u32 = 14;

pub(super) async fn find_empty_passwords(
    member: &Member,
    is_large: bool,
) -> Result<Vec<Vec<u8>>, NotCompared> {
    let turn = wait_for_turn(1, is_large).await;
    let read = tokio::time::timeout(LONG_DEADLINE, read_password_hashes(member)).await;
    let hashes = read.map_err(|_| NotCompared::at(member.id, "does not send its database in time"))??;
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
