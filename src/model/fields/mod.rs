//! Reads the settings that operators write as JSON into structs, which also define the schema and the defaults.

mod duration;
mod object;
mod schema;
mod spelling;
mod texts;

pub use self::duration::{BoundedDuration, exact_duration, parse_duration, rough_duration};
pub use self::object::{
    DependentField, Fields, Violation, as_error, check_dependent, nested, nested_list, read, to_json,
};
pub use self::schema::{KEEPS_SECRETS, ignored, is_empty, marked, required, schema, section};
pub use self::spelling::{closest, differs_by_one_slip, unknown};
pub use self::texts::Texts;
