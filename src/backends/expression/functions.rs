//! The functions of expressions: EMQX's, and CEL's standard ones.

use std::cmp::Ordering;
use std::ops::RangeInclusive;

use base64::Engine as _;
use cel::common::ast::{Expr, IdedExpr};
use cel::{Context, ExecutionError, ResolveResult, Value};

use self::FunctionBody::{Lenient, Plain, Regex, Standard, StandardMethod};
use super::call::{Arguments, describe};
use super::pattern::Pattern;
use super::strings::{
    base64, concat, find_text, from_bytes, join_to_string, json_value, jwt_value, map_to_range, nth, pad, parts,
    replace, split, substr, tokens, topic_join, topic_matches, trim, unescape,
};

/// How a function gets its arguments.
#[derive(Clone, Copy)]
pub(super) enum FunctionBody {
    /// The interpreter has the function.
    Standard,
    StandardMethod,
    Plain(fn(&Arguments) -> Result<Value, String>),
    /// The second argument is a pattern, which is compiled with the expression.
    Regex(fn(&Pattern, &Arguments) -> Result<Value, String>),
    /// The function evaluates the arguments itself, because a missing client attribute counts as empty.
    Lenient(fn(&[IdedExpr], &Context<'_, '_>) -> ResolveResult),
}

/// Name, number of arguments, implementation.
type FunctionEntry = (&'static str, RangeInclusive<usize>, FunctionBody);

const ANY: usize = usize::MAX;

#[rustfmt::skip]
static FUNCTIONS: &[FunctionEntry] = &[
    // CEL
    ("_+_", 2..=2, Plain(add)),
    ("size", 1..=1, Standard),
    ("startsWith", 2..=2, StandardMethod),
    ("endsWith", 2..=2, StandardMethod),
    ("contains", 2..=2, StandardMethod),
    ("matches", 2..=2, Regex(|pattern, args| pattern.matches(args.text(0)?))),
    ("string", 1..=1, Standard),
    ("int", 1..=1, Standard),
    ("double", 1..=1, Standard),
    ("bool", 1..=1, Standard),
    // Choices
    ("coalesce", 1..=ANY, Lenient(coalesce)),
    ("iif", 3..=3, Lenient(iif)),
    ("is_empty", 1..=1, Lenient(is_empty)),
    ("is_empty_val", 1..=1, Plain(is_empty_val)),
    ("not", 1..=1, Plain(not)),
    // Comparisons: `str_…` of all values that can be written as a string, `num_…` only of numbers
    ("str_comp", 2..=2, Plain(|args| Ok(ordering_name(args.compare_texts()?).into()))),
    ("str_eq", 2..=2, Plain(|args| Ok(args.compare_texts()?.is_eq().into()))),
    ("str_neq", 2..=2, Plain(|args| Ok(args.compare_texts()?.is_ne().into()))),
    ("str_lt", 2..=2, Plain(|args| Ok(args.compare_texts()?.is_lt().into()))),
    ("str_lte", 2..=2, Plain(|args| Ok(args.compare_texts()?.is_le().into()))),
    ("str_gt", 2..=2, Plain(|args| Ok(args.compare_texts()?.is_gt().into()))),
    ("str_gte", 2..=2, Plain(|args| Ok(args.compare_texts()?.is_ge().into()))),
    ("num_comp", 2..=2, Plain(|args| Ok(ordering_name(args.compare_numbers()?).into()))),
    ("num_eq", 2..=2, Plain(|args| Ok(args.compare_numbers()?.is_eq().into()))),
    ("num_neq", 2..=2, Plain(|args| Ok(args.compare_numbers()?.is_ne().into()))),
    ("num_lt", 2..=2, Plain(|args| Ok(args.compare_numbers()?.is_lt().into()))),
    ("num_lte", 2..=2, Plain(|args| Ok(args.compare_numbers()?.is_le().into()))),
    ("num_gt", 2..=2, Plain(|args| Ok(args.compare_numbers()?.is_gt().into()))),
    ("num_gte", 2..=2, Plain(|args| Ok(args.compare_numbers()?.is_ge().into()))),
    // Strings
    ("any_to_str", 1..=1, Plain(|args| Ok(args.any_text(0)?.into_owned().into()))),
    ("ascii", 1..=1, Plain(ascii)),
    ("concat", 1..=ANY, Plain(concat)),
    ("find", 2..=3, Plain(find_text)),
    ("lower", 1..=1, Plain(|args| Ok(args.text(0)?.to_lowercase().into()))),
    ("ltrim", 1..=2, Plain(|args| trim(args, true, false))),
    ("pad", 2..=4, Plain(pad)),
    ("regex_extract", 2..=2, Regex(|pattern, args| pattern.extract(args.text(0)?))),
    ("regex_match", 2..=2, Regex(|pattern, args| pattern.matches(args.text(0)?))),
    ("regex_replace", 3..=3, Regex(|pattern, args| pattern.replace(args.text(0)?, args.text(1)?))),
    ("replace", 3..=4, Plain(replace)),
    ("reverse", 1..=1, Plain(|args| Ok(args.text(0)?.chars().rev().collect::<String>().into()))),
    ("rm_prefix", 2..=2, Plain(|args| Ok(args.text(0)?.strip_prefix(args.text(1)?).unwrap_or(args.text(0)?).into()))),
    ("rtrim", 1..=2, Plain(|args| trim(args, false, true))),
    ("strlen", 1..=1, Plain(|args| Ok((args.text(0)?.chars().count() as i64).into()))),
    ("substr", 2..=3, Plain(substr)),
    ("trim", 1..=2, Plain(|args| trim(args, true, true))),
    ("unescape", 1..=1, Plain(unescape)),
    ("upper", 1..=1, Plain(|args| Ok(args.text(0)?.to_uppercase().into()))),
    // Lists
    ("join_to_string", 1..=2, Plain(join_to_string)),
    ("nth", 2..=2, Plain(nth)),
    ("split", 2..=3, Plain(split)),
    ("tokens", 2..=3, Plain(tokens)),
    // Topics
    ("topic_join", 1..=2, Plain(topic_join)),
    ("topic_match", 2..=2, Plain(|args| Ok(topic_matches(&args.any_text(0)?, &args.any_text(1)?).into()))),
    ("topic_split", 1..=1, Plain(|args| parts(args.any_text(0)?.split('/'), true))),
    // Encodings
    ("base64_decode", 1..=3, Plain(|args| from_bytes(base64(args)?.decode(args.text(0)?).map_err(|_| "needs base64")?))),
    ("base64_encode", 1..=3, Plain(|args| Ok(base64(args)?.encode(args.text(0)?).into()))),
    ("bin2hexstr", 1..=1, Plain(|args| Ok(hex::encode_upper(args.text(0)?).into()))),
    ("hexstr2bin", 1..=1, Plain(|args| from_bytes(hex::decode(args.text(0)?).map_err(|_| "needs hexadecimal digits")?))),
    ("int2hexstr", 1..=1, Plain(int2hexstr)),
    ("json_value", 2..=2, Plain(|args| json_value(args.text(0)?.as_bytes(), args.text(1)?))),
    ("jwt_value", 2..=2, Plain(jwt_value)),
    ("map_to_range", 3..=3, Plain(map_to_range)),
];

pub(super) fn find(name: &str) -> Result<&'static FunctionEntry, String> {
    if let Some(entry) = FUNCTIONS.iter().find(|(known, ..)| *known == name) {
        return Ok(entry);
    }
    let reason = match name {
        "getenv" | "timestamp_s" | "timestamp_ms" | "rand_str" | "rand_int" => "its result differs between nodes",
        "hash" => "passwords are hashed by authenticators",
        "hash_to_range" => "use `map_to_range`",
        "sprintf_s" => "use `concat`",
        _ => return Err(format!("there is no function `{name}`")),
    };
    Err(format!("`{name}` is not available: {reason}"))
}

fn is_blank(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::String(text) => text.is_empty(),
        _ => false,
    }
}

fn ordering_name(ordering: Ordering) -> &'static str {
    match ordering {
        Ordering::Less => "lt",
        Ordering::Equal => "eq",
        Ordering::Greater => "gt",
    }
}

fn evaluate_or_null(argument: &IdedExpr, context: &Context<'_, '_>) -> ResolveResult {
    match Value::resolve(argument, context) {
        Err(ExecutionError::NoSuchKey(_)) => Ok(Value::Null),
        result => result,
    }
}

/// The first argument that is not empty, or the first such item of a single list.
fn coalesce(arguments: &[IdedExpr], context: &Context<'_, '_>) -> ResolveResult {
    let arguments = match arguments {
        [
            IdedExpr {
                expr: Expr::List(list), ..
            },
        ] => &list.elements,
        [argument] => {
            return Ok(match evaluate_or_null(argument, context)? {
                Value::List(items) => items.iter().find(|item| !is_blank(item)).cloned().unwrap_or("".into()),
                Value::Null => "".into(),
                value => value,
            });
        }
        arguments => arguments,
    };
    for argument in arguments {
        let value = evaluate_or_null(argument, context)?;
        if !is_blank(&value) {
            return Ok(value);
        }
    }
    Ok("".into())
}

/// The condition holds if it is true, or neither a boolean nor empty.
fn iif(arguments: &[IdedExpr], context: &Context<'_, '_>) -> ResolveResult {
    let [condition, then, otherwise] = arguments else {
        return Err(ExecutionError::invalid_argument_count(3, arguments.len()));
    };
    let holds = match evaluate_or_null(condition, context)? {
        Value::Bool(holds) => holds,
        value => !is_blank(&value),
    };
    Value::resolve(if holds { then } else { otherwise }, context)
}

fn is_empty(arguments: &[IdedExpr], context: &Context<'_, '_>) -> ResolveResult {
    let [argument] = arguments else {
        return Err(ExecutionError::invalid_argument_count(1, arguments.len()));
    };
    Ok(is_blank(&evaluate_or_null(argument, context)?).into())
}

fn is_empty_val(args: &Arguments) -> Result<Value, String> {
    let is_empty_list = matches!(args.get(0), Value::List(items) if items.is_empty());
    Ok((is_empty_list || is_blank(args.get(0))).into())
}

fn not(args: &Arguments) -> Result<Value, String> {
    match args.get(0) {
        Value::Bool(value) => Ok((!value).into()),
        Value::String(text) if **text == "true" => Ok("false".into()),
        Value::String(text) if **text == "false" => Ok("true".into()),
        _ => Err("needs true or false".to_owned()),
    }
}

fn add(args: &Arguments) -> Result<Value, String> {
    (args.get(0).clone() + args.get(1).clone()).map_err(|error| describe(&error))
}

fn ascii(args: &Arguments) -> Result<Value, String> {
    let first = args.text(0)?.bytes().next().ok_or("needs a string that is not empty")?;
    Ok(i64::from(first).into())
}

fn int2hexstr(args: &Arguments) -> Result<Value, String> {
    let number = args.integer(0)?;
    let sign = if number < 0 { "-" } else { "" };
    Ok(format!("{sign}{:X}", number.unsigned_abs()).into())
}

#[cfg(test)]
mod tests {
    use super::FUNCTIONS;

    #[test]
    fn the_manual_has_every_function() {
        let page = include_str!("../../../docs/preconditions.md");
        for (name, ..) in FUNCTIONS.iter().filter(|(name, ..)| *name != "_+_") {
            assert!(page.contains(&format!("`{name}(")), "{name}");
        }
    }
}
