//! The table of the cluster settings. The API, the command line and the dashboard follow from it.

mod setting;
mod table;
mod validation;
mod versions;

pub use self::setting::{Accessors, DurationBounds, Setting, SettingKind, SettingSection};
pub use self::table::{SETTINGS, durations_last};
pub(crate) use self::validation::out_of_bounds;
pub use self::validation::{read_exempt_networks, read_networks};
pub(crate) use self::versions::{compared_values, restoring_change};
