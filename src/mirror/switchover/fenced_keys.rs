//! Which keys of a site are fenced, for other code that manages its roles: a permission to write them would open the fence (F2).

use etcd_client::{Client, Error, GetOptions};
use quorate_etcd::users::{Fences, Grant, Range};

use super::fence::{FenceRecord, Grants, RevokedPermission, TextRange};
use crate::client::target::with_deadline;
use crate::config::{MirrorId, claims_key};
use crate::keyspace::{OWN_KEYS, SAVED_KEYS};
use crate::store::checkpoint::parse_claims;

/// Limit of the mirrors' own keys that are read. A mirror has about ten.
const MAX_OWN_KEYS: i64 = 1000;

/// The ID of the mirror whose fence this key records.
fn fence_id(key: &[u8]) -> Option<&[u8]> {
    key.strip_prefix(OWN_KEYS)?.strip_suffix(b"/fence")
}

/// The IDs of the mirrors whose fences are among these keys. A key that no mirror can have written is left out.
pub fn fence_ids<'a>(keys: impl Iterator<Item = &'a [u8]>) -> Vec<String> {
    let ids = keys.filter_map(|key| str::from_utf8(fence_id(key)?).ok());
    ids.filter(|id| MirrorId::new(id).is_ok()).map(str::to_owned).collect()
}

/// The names of the mirrors' own keys, without those of saved values.
pub async fn list_own_keys(client: &Client) -> Result<Vec<Vec<u8>>, Error> {
    let options = GetOptions::new().with_range(SAVED_KEYS).with_keys_only().with_limit(MAX_OWN_KEYS);
    let names = with_deadline(client.kv_client().get(OWN_KEYS, Some(options))).await?;
    Ok(names.kvs().iter().map(|stored| stored.key().to_vec()).collect())
}

/// The IDs of the mirrors that have fenced this etcd.
pub async fn fenced_by(client: &Client) -> Result<Vec<String>, Error> {
    Ok(fence_ids(list_own_keys(client).await?.iter().map(Vec::as_slice)))
}

/// The keys that a mirror's fence closes; `None` if they are not known.
fn closed_by(own_keys: &[(Vec<u8>, Vec<u8>)], id: &[u8]) -> Option<Vec<Range>> {
    let value = |name: Vec<u8>| own_keys.iter().find(|(key, _)| *key == name).map(|(_, value)| value);
    let grants = value([OWN_KEYS, id, b"/grants"].concat());
    if let Some(grants) = grants.and_then(|value| serde_json::from_slice::<Grants>(value).ok()) {
        return grants.closed.iter().map(TextRange::range).collect();
    }
    let claims = parse_claims(value(claims_key())?).ok()?;
    let claim = claims.get(&*String::from_utf8_lossy(id))?;
    Some(claim.prefixes.iter().map(|prefix| Range::prefix(prefix)).collect())
}

/// The fences, from all keys below [`OWN_KEYS`] and their values. A record lists only what was revoked. The closed keys are in the key
/// `grants`. For a fence of format 5 they are known from the mirror's claim, and during a switchover there may be none yet.
pub fn parse_fences(own_keys: &[(Vec<u8>, Vec<u8>)]) -> Fences {
    let mut fences = Fences::default();
    for (key, value) in own_keys {
        let Some(id) = fence_id(key) else { continue };
        let record = FenceRecord::parse(value).ok();
        let closed = closed_by(own_keys, id);
        fences.has_unknown |= closed.is_none() || record.is_none();
        fences.mirrored.extend(closed.into_iter().flatten());
        fences.recorded.extend(
            record
                .iter()
                .flat_map(|record| &record.taken)
                .filter_map(|taken| Some((taken.role.clone(), taken.range()?))),
        );
    }
    fences
}

/// A fence's record that would not give back what the users are granted.
#[derive(Debug, PartialEq, Eq)]
pub struct Correction {
    pub key: Vec<u8>,
    pub stored: Vec<u8>,
    pub corrected: Vec<u8>,
}

/// The records without the permissions that `is_withdrawn` names by role and range, and with those of `withheld` whose keys they close.
pub fn find_corrections(
    own_keys: &[(Vec<u8>, Vec<u8>)],
    is_withdrawn: impl Fn(&str, &Range) -> bool,
    withheld: &[(&str, &Grant)],
) -> Vec<Correction> {
    let correct = |(key, stored): &(Vec<u8>, Vec<u8>)| {
        let closed = closed_by(own_keys, fence_id(key)?).unwrap_or_default();
        let before = FenceRecord::parse(stored).ok()?;
        let mut record = before.clone();
        record.taken.retain(|taken| !taken.range().is_some_and(|range| is_withdrawn(&taken.role, &range)));
        let added =
            withheld.iter().filter(|(_, grant)| closed.iter().any(|closed| closed.overlaps(&grant.range)));
        let added: Vec<_> = added.map(|(role, grant)| RevokedPermission::of(role, grant)).collect();
        let is_changed = record != before || !added.iter().all(|added| before.lists(added));
        is_changed.then(|| Correction {
            key: key.clone(),
            stored: stored.clone(),
            corrected: record.with(added).text(),
        })
    };
    own_keys.iter().filter_map(correct).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keys_of_a_fence_are_known_from_its_claim() {
        let own = |key: &str, value: &str| ([OWN_KEYS, key.as_bytes()].concat(), value.as_bytes().to_vec());
        let fence =
            own("dc/fence", r#"{"taken": [{"role": "r", "kind": "readwrite", "key": "/b/", "end": "/b0"}]}"#);
        let claims = own("claims", r#"{"dc": {"prefixes": ["/a/"], "source": "1f"}}"#);
        assert_eq!(parse_fences(&[claims.clone(), own("dc/owner", "{}")]), Fences::default());
        let known = Fences {
            mirrored: vec![Range::prefix("/a/")],
            has_unknown: false,
            recorded: vec![("r".to_owned(), Range::prefix("/b/"))],
        };
        assert_eq!(parse_fences(&[claims.clone(), fence.clone()]), known);
        assert!(
            parse_fences(&[fence]).has_unknown
                && parse_fences(&[claims, own("dc/fence", "damaged")]).has_unknown
        );
    }
}
