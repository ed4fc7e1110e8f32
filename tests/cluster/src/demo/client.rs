//! The demo's application: etcdctl in a Pod, which reaches a cluster through its Service.

use std::collections::BTreeMap;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

use anyhow::{Result, anyhow};

use super::place::{NAMESPACE, Place};

const PAUSE_BETWEEN_WRITES: Duration = Duration::from_millis(300);
/// The prefix of the keys that [`Client::write_during`] writes.
pub(super) const ORDERS: &str = "/shop/orders/";

/// Keys with their values.
pub(super) type Keys = BTreeMap<String, String>;

#[derive(Default)]
pub(super) struct Writes {
    pub(super) acknowledged: Keys,
    pub(super) failed: usize,
}

impl Writes {
    /// The number of acknowledged writes that are among these keys, with their values.
    pub(super) fn count_in(&self, stored: &Keys) -> usize {
        self.acknowledged.iter().filter(|(key, value)| stored.get(*key) == Some(value)).count()
    }
}

pub(super) struct Client<'a> {
    place: &'a Place,
    pod: String,
}

impl<'a> Client<'a> {
    /// Creates the Pod, with an image that has etcdctl.
    pub(super) fn create(place: &'a Place, cluster: &str, image: &str) -> Result<Self> {
        place.apply(&include_str!("client.yaml").replace("CLUSTER", cluster).replace("IMAGE", image))?;
        Ok(Self { place, pod: format!("client-of-{cluster}") })
    }

    fn etcdctl(&self, words: &[&str]) -> Result<String> {
        self.place.kubectl(&[&["exec", "--namespace", NAMESPACE, &self.pod, "--", "etcdctl"], words].concat())
    }

    pub(super) fn put(&self, key: &str, value: &str) -> Result<()> {
        self.etcdctl(&["put", key, value]).map(drop)
    }

    pub(super) fn list(&self, prefix: &str) -> Result<Keys> {
        let output = self.etcdctl(&["get", "--prefix", prefix])?;
        let mut lines = output.lines().map(str::to_owned);
        Ok(std::iter::from_fn(|| lines.next().zip(lines.next())).collect())
    }

    /// Writes one new key after the other until the work has ended.
    pub(super) fn write_during<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<(T, Writes)> {
        std::thread::scope(|scope| {
            let (done, end) = channel::<()>();
            let writer = scope.spawn(move || {
                let mut writes = Writes::default();
                let first = self.list(ORDERS).map_or(0, |earlier| earlier.len());
                while end.recv_timeout(PAUSE_BETWEEN_WRITES) == Err(RecvTimeoutError::Timeout) {
                    let number = writes.acknowledged.len() + writes.failed;
                    let (key, value) = (format!("{ORDERS}{first}-{number}"), format!("order-{number}"));
                    if self.put(&key, &value).is_ok() {
                        writes.acknowledged.insert(key, value);
                    } else {
                        writes.failed += 1;
                    }
                }
                writes
            });
            let outcome = work();
            drop(done);
            Ok((outcome?, writer.join().map_err(|_| anyhow!("the client panicked"))?))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{Keys, Writes};

    #[test]
    fn a_lost_or_changed_write_is_not_made_up_for_by_another_key() {
        let keys =
            |pairs: [(&str, &str); 3]| Keys::from(pairs.map(|(key, value)| (key.into(), value.into())));
        let writes = Writes { acknowledged: keys([("a", "1"), ("b", "2"), ("c", "3")]), failed: 1 };
        assert_eq!(writes.count_in(&keys([("a", "1"), ("b", "0"), ("d", "4")])), 1);
    }
}
