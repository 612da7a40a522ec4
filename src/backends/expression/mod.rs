//! Preconditions: CEL expressions over a client's properties, with EMQX's functions.
//!
//! The crate `cel` parses and interprets them. It lacks a limit for work, compiled regular expressions, string literals without
//! escapes, and functions that accept missing attributes; these are here.
//!
//! Differences from EMQX:
//!
//! | EMQX | Portcullis |
//! |---|---|
//! | an unknown variable fails each login | refused when stored; only a missing key of `client_attrs` fails a login |
//! | string literals have no escapes | CEL's escapes; a literal with an escape that CEL does not know (`'\d+'`) is read without escapes, `'\b'` and `'\?'` are refused as ambiguous |
//! | `peerhost` is not a string and equals none | it is a string |
//! | `strlen`, `substr`, `reverse`, `pad` count grapheme clusters | they count characters |
//! | `tokens` splits at bytes | it splits at characters |
//! | patterns can be computed, and are PCRE | they are literals without back-references and look-around; `\d \w \s \b` are ASCII in both |
//! | `any_to_str` and `concat` write lists in Erlang's syntax | lists cannot be converted to strings |
//! | decoded bytes can have any value | they must be UTF-8 |
//! | `coalesce` of one value needs a list | it also accepts the value itself |
//! | `getenv`, `timestamp_…`, `rand_…`, `hash…`, `sprintf_s` | refused |
//! | a result that is neither a string nor a boolean counts as false | it is an error |

mod call;
mod compiler;
mod functions;
mod operators;
mod pattern;
mod precondition;
mod source;
mod strings;
mod variables;

#[cfg(test)]
mod tests;

pub(super) use self::call::WorkBudget;
pub use self::functions::IN_NETWORK;
pub(super) use self::precondition::Precondition;
