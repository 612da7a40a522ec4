//! Whether a call includes the twins of its users.

/// What a change of users does with their twins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Twins {
    #[default]
    Untouched,
    Included,
}

impl Twins {
    pub const fn included_if(is_chosen: bool) -> Self {
        if is_chosen { Self::Included } else { Self::Untouched }
    }
}
