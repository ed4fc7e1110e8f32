//! The value of `status.db`: two quantities, such as `212Mi/2Gi`.

use std::fmt::{Display, Formatter};

use crate::quantity::parse_billionths;

/// The size of the largest member's database, and the members' quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DbUsage<'a> {
    pub used: &'a str,
    pub quota: &'a str,
}

impl<'a> DbUsage<'a> {
    pub fn parse(field: &'a str) -> Option<Self> {
        field.split_once('/').map(|(used, quota)| Self { used, quota })
    }

    /// The used part of the quota in percent, rounded; `None` if either is not a quantity, or the quota is zero.
    pub fn percent(self) -> Option<u64> {
        let used = parse_billionths(self.used)?;
        let quota = parse_billionths(self.quota)?;
        used.checked_mul(100)?.checked_add(quota / 2)?.checked_div(quota)?.try_into().ok()
    }
}

impl Display for DbUsage<'_> {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{}/{}", self.used, self.quota)
    }
}

#[cfg(test)]
mod tests {
    use super::DbUsage;

    #[test]
    fn quantities_are_read_in_every_unit() {
        let percent = |field: &str| DbUsage::parse(field)?.percent();
        for (field, expected) in [("1Gi/2147483648", 50), ("1.5Ki/1536", 100), ("17/1Ki", 2), ("1G/2G", 50)] {
            assert_eq!(percent(field), Some(expected), "{field}");
            assert_eq!(DbUsage::parse(field).unwrap().to_string(), field);
        }
        for wrong in ["", "Gi", "-1Gi", "NaN", "inf", "many"] {
            assert_eq!(percent(&format!("{wrong}/2Gi")), None, "{wrong}");
        }
        assert_eq!((percent("1Gi/0"), percent("plenty")), (None, None));
    }
}
