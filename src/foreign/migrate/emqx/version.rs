//! The versions of EMQX, and from which one on a placeholder is filled.

use std::fmt;

use anyhow::Context as _;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct EmqxVersion {
    major: u32,
    minor: u32,
    patch: u32,
}

impl EmqxVersion {
    pub(super) const FIRST: Self = Self::five(0, 0);
    pub(super) const WITH_QOS: Self = Self::five(1, 2);
    /// Tickets and namespaces are client attributes.
    pub(super) const WITH_ATTRIBUTES: Self = Self::five(7, 0);
    pub(super) const WITH_CERTIFICATE: Self = Self::five(7, 1);
    pub(super) const WITH_ZONE: Self = Self::five(8, 2);
    pub(super) const WITH_LISTENER_AND_PORT: Self = Self::five(9, 0);
    /// EMQX can cache the answers for all its clients, and does so by default from 6.2 on. An earlier one does not start with these keys.
    pub(super) const WITH_NODE_CACHE: Self = Self::five(9, 0);

    const fn five(minor: u32, patch: u32) -> Self {
        Self { major: 5, minor, patch }
    }

    /// Reads forms such as `5.8`, `e5.9.0` and `6.0.0-rc.1`.
    pub(super) fn parse(text: &str) -> anyhow::Result<Self> {
        const INVALID: &str = "give a version of EMQX 5 or later, such as --emqx-version 5.8.9";
        let release = text.trim_start_matches(['v', 'e']).split(['-', '+']).next();
        let mut numbers = release.unwrap_or_default().split('.');
        let mut next_number = || numbers.next().unwrap_or("0").parse::<u32>().ok().context(INVALID);
        let version = Self {
            major: next_number()?,
            minor: next_number()?,
            patch: next_number()?,
        };
        anyhow::ensure!(version >= Self::FIRST, INVALID);
        Ok(version)
    }
}

impl fmt::Display for EmqxVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.major, self.minor, self.patch)
    }
}
