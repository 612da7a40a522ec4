//! The order of the stored rules and the rule sources of a client. Its own rules come before all of them.

use crate::auth::{SourcePlace, SourceStep};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RuleStage {
    /// The source with this index.
    Source(usize),
    /// The rules of the client's names, groups and namespace.
    RuleSets,
    Chain,
}

impl RuleStage {
    /// The stages in the order in which they are checked. `sources` are sorted by their places.
    pub fn all(sources: &[SourceStep]) -> impl Iterator<Item = Self> + use<> {
        let first_between = sources.partition_point(|step| step.link.place < SourcePlace::Between);
        let first_last = sources.partition_point(|step| step.link.place < SourcePlace::Last);
        (0..first_between)
            .map(Self::Source)
            .chain([Self::RuleSets])
            .chain((first_between..first_last).map(Self::Source))
            .chain([Self::Chain])
            .chain((first_last..sources.len()).map(Self::Source))
    }
}
