//! The longer functions: on strings, lists, topics and encoded data.

use base64::Engine as _;
use base64::engine::GeneralPurpose;
use base64::engine::general_purpose::{
    STANDARD, STANDARD_NO_PAD_INDIFFERENT, URL_SAFE, URL_SAFE_NO_PAD, URL_SAFE_NO_PAD_INDIFFERENT,
};
use cel::Value;

use super::call::{Arguments, WORK_PER_ITEM, charge, to_text};

/// A document of brackets needs many times its size in memory.
const WORK_PER_JSON_BYTE: usize = 32;

/// Joins all arguments, and the items of those that are lists.
pub(super) fn concat(args: &Arguments) -> Result<Value, String> {
    let mut joined = String::new();
    for value in &args.values {
        let items = match value {
            Value::List(items) => items.as_slice(),
            value => std::slice::from_ref(value),
        };
        joined.push_str(&join(items, "")?);
    }
    Ok(joined.into())
}

/// `join_to_string(list)` or `join_to_string(separator, list)`.
pub(super) fn join_to_string(args: &Arguments) -> Result<Value, String> {
    if args.values.len() == 1 {
        return Ok(join(args.list(0)?, ", ")?.into());
    }
    let separator = args.text(0)?;
    Ok(join(args.list(1)?, separator)?.into())
}

fn join(items: &[Value], separator: &str) -> Result<String, String> {
    charge(items.len().saturating_mul(separator.len()))?;
    let texts = items.iter().map(to_text).collect::<Option<Vec<_>>>();
    Ok(texts.ok_or("cannot join lists or maps")?.join(separator))
}

/// The rest of a string from the first or last (`trailing`) occurrence of another.
pub(super) fn find_text(args: &Arguments) -> Result<Value, String> {
    let text = args.text(0)?;
    let searched = args.text(1)?;
    let start = match args.option(2, "leading")? {
        "leading" => text.find(searched),
        "trailing" => text.rfind(searched),
        _ => return Err("supports `leading` and `trailing`".to_owned()),
    };
    Ok(start.and_then(|start| text.get(start..)).unwrap_or_default().into())
}

pub(super) fn rm_prefix(args: &Arguments) -> Result<Value, String> {
    let text = args.text(0)?;
    let prefix = args.text(1)?;
    Ok(text.strip_prefix(prefix).unwrap_or(text).into())
}

/// Where a string is trimmed.
#[derive(Clone, Copy)]
pub(super) enum Sides {
    Start,
    End,
    Both,
}

/// Removes white space, or the characters of the second argument.
pub(super) fn trim(args: &Arguments, sides: Sides) -> Result<Value, String> {
    let text = args.text(0)?;
    let characters = args.option(1, "")?;
    charge(text.len().saturating_mul(characters.len()))?;
    let is_trimmed = |c: char| {
        if args.values.len() > 1 {
            characters.contains(c)
        } else {
            c.is_whitespace()
        }
    };
    let trimmed = match sides {
        Sides::Start => text.trim_start_matches(is_trimmed),
        Sides::End => text.trim_end_matches(is_trimmed),
        Sides::Both => text.trim_matches(is_trimmed),
    };
    Ok(trimmed.into())
}

/// `pad(text, length, side, filling)`.
pub(super) fn pad(args: &Arguments) -> Result<Value, String> {
    let text = args.text(0)?;
    let filling = args.option(3, " ")?;
    let missing = args.length(1)?.saturating_sub(text.chars().count());
    let before = match args.option(2, "trailing")? {
        "trailing" => 0,
        "leading" => missing,
        "both" => missing / 2,
        _ => return Err("supports `trailing`, `leading` and `both`".to_owned()),
    };
    charge(missing.saturating_mul(filling.len()))?;
    Ok([&filling.repeat(before), text, &filling.repeat(missing - before)]
        .concat()
        .into())
}

/// Replaces all occurrences, or only the `leading` or `trailing` one.
pub(super) fn replace(args: &Arguments) -> Result<Value, String> {
    let text = args.text(0)?;
    let searched = args.text(1)?;
    let new = args.text(2)?;
    let parts = match args.option(3, "all")? {
        _ if searched.is_empty() => None,
        "all" => {
            charge(text.matches(searched).count().saturating_mul(new.len()))?;
            return Ok(text.replace(searched, new).into());
        }
        "leading" => text.split_once(searched),
        "trailing" => text.rsplit_once(searched),
        _ => return Err("supports `all`, `leading` and `trailing`".to_owned()),
    };
    match parts {
        Some((before, after)) => Ok([before, new, after].concat().into()),
        None => Ok(text.into()),
    }
}

/// `substr(text, start, length)`, from 0.
pub(super) fn substr(args: &Arguments) -> Result<Value, String> {
    let length = if args.values.len() > 2 {
        args.length(2)?
    } else {
        usize::MAX
    };
    let text = args.text(0)?;
    let start = args.length(1)?;
    let part: String = text.chars().skip(start).take(length).collect();
    Ok(part.into())
}

pub(super) fn unescape(args: &Arguments) -> Result<Value, String> {
    let mut text = String::new();
    let mut rest = args.text(0)?;
    while let Some((before, escape)) = rest.split_once('\\') {
        text.push_str(before);
        let mut characters = escape.chars();
        let c = match characters.next() {
            Some('n') => Some('\n'),
            Some('t') => Some('\t'),
            Some('r') => Some('\r'),
            Some('b') => Some('\u{8}'),
            Some('f') => Some('\u{c}'),
            Some('v') => Some('\u{b}'),
            Some('a') => Some('\u{7}'),
            Some(c @ ('\\' | '\'' | '"' | '?')) => Some(c),
            Some('x') => {
                let after = characters.as_str().trim_start_matches(|c: char| c.is_ascii_hexdigit());
                let digits = characters.as_str().strip_suffix(after).unwrap_or_default();
                characters = after.chars();
                u32::from_str_radix(digits, 16).ok().and_then(char::from_u32)
            }
            _ => None,
        };
        text.push(c.ok_or("found an unknown escape")?);
        rest = characters.as_str();
    }
    text.push_str(rest);
    Ok(text.into())
}

/// `nth(position, list)`, from 1. Empty past the end.
pub(super) fn nth(args: &Arguments) -> Result<Value, String> {
    let position = match args.get(0) {
        Value::String(text) => text.parse().map_err(|_| "needs a number as argument 1")?,
        _ => args.length(0)?,
    };
    let index = position.checked_sub(1).ok_or("counts from 1")?;
    Ok(args.list(1)?.get(index).cloned().unwrap_or("".into()))
}

/// `split(text, separator, option)`: all parts that are not empty. The options split only once, or keep empty parts.
pub(super) fn split(args: &Arguments) -> Result<Value, String> {
    let text = args.text(0)?;
    let separator = args.text(1)?;
    let option = args.option(2, "trim")?;
    let empty_parts = if option.ends_with("notrim") {
        EmptyParts::Keep
    } else {
        EmptyParts::Skip
    };
    let once = match option {
        _ if separator.is_empty() => None,
        "trim" | "notrim" => return parts(text.split(separator), empty_parts),
        "leading" | "leading_notrim" => text.split_once(separator),
        "trailing" | "trailing_notrim" => text.rsplit_once(separator),
        _ => return Err("supports `notrim`, `leading`, `leading_notrim`, `trailing` and `trailing_notrim`".to_owned()),
    };
    match once {
        Some((before, after)) => parts([before, after].into_iter(), empty_parts),
        None => parts([text].into_iter(), empty_parts),
    }
}

/// Splits at each of the separating characters, and with `nocrlf` at line breaks.
pub(super) fn tokens(args: &Arguments) -> Result<Value, String> {
    let text = args.text(0)?;
    let separators = args.text(1)?;
    let line_breaks = match args.option(2, "")? {
        "nocrlf" => "\r\n",
        "" => "",
        _ => return Err("supports `nocrlf`".to_owned()),
    };
    charge(text.len().saturating_mul(separators.len()))?;
    let is_separator = |c| separators.contains(c) || line_breaks.contains(c);
    parts(text.split(is_separator), EmptyParts::Skip)
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum EmptyParts {
    Keep,
    Skip,
}

/// Collects the parts of a string into a list, and charges for each.
pub(super) fn parts<'t>(parts: impl Iterator<Item = &'t str>, empty_parts: EmptyParts) -> Result<Value, String> {
    let mut list = Vec::new();
    for part in parts {
        if empty_parts == EmptyParts::Keep || !part.is_empty() {
            charge(WORK_PER_ITEM)?;
            list.push(part);
        }
    }
    Ok(list.into())
}

/// `topic_join(levels)` or `topic_join(parent, level)`.
pub(super) fn topic_join(args: &Arguments) -> Result<Value, String> {
    if args.values.len() == 1 {
        return Ok(join(args.list(0)?, "/")?.into());
    }
    let parent = args.any_text(0)?;
    let level = args.any_text(1)?;
    if parent.is_empty() {
        return Err("needs a parent that is not empty".to_owned());
    }
    Ok([parent.strip_suffix('/').unwrap_or(&parent), "/", &level]
        .concat()
        .into())
}

pub(super) fn topic_matches(topic: &str, filter: &str) -> bool {
    // MQTT 5.0 section 4.7.2: a wildcard at the start does not match topics of the server.
    if topic.starts_with('$') && filter.starts_with(['+', '#']) {
        return false;
    }
    let mut levels = topic.split('/');
    let mut patterns = filter.split('/');
    loop {
        match (levels.next(), patterns.next()) {
            (_, Some("#")) | (None, None) => return true,
            (Some(_), Some("+")) => {}
            (Some(level), Some(pattern)) if level == pattern => {}
            _ => return false,
        }
    }
}

pub(super) fn base64_encode(args: &Arguments) -> Result<Value, String> {
    Ok(base64(args)?.encode(args.text(0)?).into())
}

pub(super) fn base64_decode(args: &Arguments) -> Result<Value, String> {
    let bytes = base64(args)?.decode(args.text(0)?).map_err(|_| "needs base64")?;
    from_bytes(bytes)
}

pub(super) fn hexstr2bin(args: &Arguments) -> Result<Value, String> {
    let bytes = hex::decode(args.text(0)?).map_err(|_| "needs hexadecimal digits")?;
    from_bytes(bytes)
}

fn from_bytes(bytes: Vec<u8>) -> Result<Value, String> {
    Ok(String::from_utf8(bytes)
        .map_err(|_| "cannot return bytes that are not UTF-8")?
        .into())
}

/// The variant of base64 for the options `urlsafe` and `no_padding`.
fn base64(args: &Arguments) -> Result<GeneralPurpose, String> {
    let mut is_url_safe = false;
    let mut is_padded = true;
    for index in 1..args.values.len() {
        match args.text(index)? {
            "urlsafe" => is_url_safe = true,
            "no_padding" => is_padded = false,
            _ => return Err("supports `urlsafe` and `no_padding`".to_owned()),
        }
    }
    if is_url_safe {
        return Ok(if is_padded {
            URL_SAFE
        } else {
            URL_SAFE_NO_PAD_INDIFFERENT
        });
    }
    Ok(if is_padded {
        STANDARD
    } else {
        STANDARD_NO_PAD_INDIFFERENT
    })
}

/// The value at a path of names. Null if it does not exist.
pub(super) fn json_value(document: &[u8], path: &str) -> Result<Value, String> {
    charge(document.len().saturating_mul(WORK_PER_JSON_BYTE))?;
    if path.is_empty() {
        return Err("needs a path that is not empty".to_owned());
    }
    let document = serde_json::from_slice::<serde_json::Value>(document).unwrap_or_default();
    let found = path.split('.').try_fold(&document, |value, name| value.get(name));
    found.map_or(Ok(Value::Null), from_json)
}

fn from_json(json: &serde_json::Value) -> Result<Value, String> {
    Ok(match json {
        serde_json::Value::Null => Value::Null,
        serde_json::Value::Bool(value) => (*value).into(),
        serde_json::Value::Number(number) => match number.as_i64() {
            Some(number) => number.into(),
            None => number.as_f64().ok_or("found a number out of range")?.into(),
        },
        serde_json::Value::String(text) => text.as_str().into(),
        serde_json::Value::Array(items) => items.iter().map(from_json).collect::<Result<Vec<_>, _>>()?.into(),
        serde_json::Value::Object(_) => return Err("found an object; add the name of a field to the path".to_owned()),
    })
}

/// A claim of a token. The signature is not checked, so the claim proves nothing.
pub(super) fn jwt_value(args: &Arguments) -> Result<Value, String> {
    let parts: Vec<_> = args.text(0)?.splitn(4, '.').collect();
    let [_, claims, _] = parts.as_slice() else {
        return Err("needs a token of three parts".to_owned());
    };
    let claims = URL_SAFE_NO_PAD
        .decode(claims)
        .map_err(|_| "needs a token with claims in base64")?;
    json_value(&claims, args.text(1)?)
}

/// Maps a number, or the bytes of a string as one, into a range by its remainder.
pub(super) fn map_to_range(args: &Arguments) -> Result<Value, String> {
    let lowest = i128::from(args.integer(1)?);
    let highest = i128::from(args.integer(2)?);
    let width = highest - lowest + 1;
    if width < 1 {
        return Err("needs a lower bound that is not above the upper bound".to_owned());
    }
    let remainder = match args.get(0) {
        Value::String(text) if text.is_empty() => return Err("needs a string that is not empty".to_owned()),
        Value::String(text) => text
            .bytes()
            .fold(0, |rest, byte| (rest * 256 + i128::from(byte)) % width),
        _ => i128::from(args.integer(0)?) % width,
    };
    Ok(i64::try_from(lowest + remainder)
        .map_err(|_| "has no result in range")?
        .into())
}
