//! Text as people, editors and spreadsheets save it. All bytes that come from a person pass through this module.
//!
//! No error of this module contains a part of its input, which can be secret.

mod bounded;
mod cause;
mod encoding;
mod json;
mod lines;
mod pem;
mod pem_error;
mod printable;
mod redact;
mod secret;
mod time;
mod unfilled;
mod yes_no;

pub use self::bounded::{
    MAX_KEY_BYTES, MAX_PEM_BYTES, MAX_SETTINGS_BYTES, byte_size, read_file, read_limited, read_text_file,
};
pub use self::cause::deepest_cause;
pub use self::encoding::{DecodeError, Decoded, Decoder, Encoding, TextReader, decode};
pub use self::json::{JsonError, Syntax, has_repeated_name, other_syntax, parse_json};
pub use self::lines::{lines, with_line_feeds};
pub use self::pem::{PemError, PemKind, read_pem_file, repair_pem};
pub use self::pem_error::pem_error;
pub use self::printable::{
    first_chars, has_unseen_characters, is_direction_control, non_empty, printable, printable_lines,
};
pub use self::redact::{shown_address, shown_path, without_value};
pub use self::secret::{ascii_key, decode_base64, key, password, read_key_file, secret_readings, without_line_end};
pub use self::time::{DateOrder, TimeError, parse_time, parse_time_in};
pub use self::unfilled::{has_double_braces, has_unfilled, is_unfilled};
pub use self::yes_no::parse_yes_no;
