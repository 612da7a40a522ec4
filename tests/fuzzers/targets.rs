//! What each fuzzer does with an input. A panic is a finding. `cluster-tests/fuzz` compiles this file too.

use portcullis_backends::{check, check_precondition, check_token, check_token_parts, rewrite_scram_message};
use portcullis_foreign::{migrate, yaml};
use portcullis_hash::{Algorithm, StoredHash, algorithm_name, weakness};
use portcullis_model::auth::encoding;
use portcullis_server::admin::{ImportFormat, PasswordType, count_rows};
use portcullis_store::sites::CopiedRecord;
use portcullis_store::{Envelope, NEWEST_VERSION};
use serde_json::json;

/// The formats in which an input was valid. They show how far the seeds reach.
pub(crate) type Formats = Vec<&'static str>;
pub(crate) type Target = fn(&[u8]) -> Formats;

const MAX_TOKEN_BYTES: usize = 16 * 1024;
/// The first byte of a record in CBOR.
const CBOR: u8 = 2;

pub(crate) fn named(name: &str) -> Target {
    match name {
        "cbor" => cbor,
        "hash" => hash,
        "import" => import,
        "migrate" => migration,
        "precondition" => precondition,
        "scram" => scram,
        "template" => template,
        "token" => token,
        _ => panic!("`{name}` is no fuzzer"),
    }
}

/// Our reader agrees with that of the library which writes the records. A command and a centre's record survive being written again.
fn cbor(bytes: &[u8]) -> Formats {
    let mut formats = Vec::new();
    if let [CBOR, body @ ..] = bytes
        && let Ok((ours, [])) = encoding::decode::<serde_cbor_2::Value>(bytes)
        && let Ok(theirs) = serde_cbor_2::from_slice::<serde_cbor_2::Value>(body)
    {
        assert_eq!(ours, theirs);
        formats.push("value");
    }
    if let Ok(command) = Envelope::decode(bytes) {
        let again = command.encode(NEWEST_VERSION).unwrap();
        assert_eq!(Envelope::decode(&again).unwrap(), command);
        formats.push("command");
    }
    if let Ok((record, _)) = encoding::decode::<CopiedRecord>(bytes) {
        let again = encoding::encode(NEWEST_VERSION, &record).unwrap();
        assert_eq!(encoding::decode::<CopiedRecord>(&again).unwrap().0, record);
        formats.push("copied record");
    }
    formats
}

/// The parser accepts the stored form of each hash that it has accepted. A second line is the salt.
fn hash(bytes: &[u8]) -> Formats {
    let text = String::from_utf8_lossy(bytes);
    let (hash, salt) = text.split_once('\n').unwrap_or((&text, ""));
    let _ = (algorithm_name(hash), weakness(hash), StoredHash::parse(hash));
    let Ok(encoded) = Algorithm::recommended().import(hash, salt) else {
        return Vec::new();
    };
    assert!(StoredHash::parse(&encoded).is_ok());
    assert_eq!(Algorithm::recommended().import(&encoded, "").ok(), Some(encoded));
    vec!["hash"]
}

/// A text file has no more rows than bytes, whatever its declared format is.
fn import(file: &[u8]) -> Formats {
    let is_workbook = file.starts_with(b"PK");
    let mut formats = Vec::new();
    for format in [ImportFormat::Csv, ImportFormat::Json, ImportFormat::Ndjson] {
        for password_type in [PasswordType::Plain, PasswordType::Hash] {
            let (good, bad) = count_rows(format, password_type, file).unwrap_or_default();
            assert!(
                is_workbook || good + bad <= file.len() as u64,
                "{good} good and {bad} bad rows"
            );
            if good > 0 {
                formats.push(if is_workbook { "workbook" } else { format.extension() });
            }
        }
    }
    formats
}

/// The readers of `migrate` and `apply` get the input, and written YAML keeps its values.
fn migration(bytes: &[u8]) -> Formats {
    let mut formats = migrate::read_every_format(bytes);
    if let Ok(document) = yaml::read(&String::from_utf8_lossy(bytes))
        && document.value.is_object()
        && let Ok(again) = yaml::read(&yaml::write(&document.value))
    {
        assert_eq!(again.value, document.value);
        formats.push("YAML");
    }
    formats
}

fn precondition(bytes: &[u8]) -> Formats {
    match check_precondition(&String::from_utf8_lossy(bytes)) {
        Ok(()) => vec!["expression"],
        Err(_) => Vec::new(),
    }
}

/// No message is both a first and a final one, and the parsers keep its content.
fn scram(message: &[u8]) -> Formats {
    let (format, understood) = match rewrite_scram_message(message) {
        [None, None] => return Vec::new(),
        [Some(first), None] => ("first", first),
        [None, Some(last)] => ("final", last),
        [Some(_), Some(_)] => panic!("taken for a first message and for a final one"),
    };
    assert_eq!(understood, message);
    vec![format]
}

/// The settings of `jwt` use the template engine.
fn template(bytes: &[u8]) -> Formats {
    let settings = json!({
        "algorithm": "hmac-based",
        "secret": "a secret of more than thirty-two bytes",
        "verify_claims": { "sub": String::from_utf8_lossy(bytes) },
    });
    match check("jwt", "", &settings) {
        Ok(_) => vec!["template"],
        Err(_) => Vec::new(),
    }
}

/// The input is a token, or its decoded header and payload on two lines.
fn token(text: &[u8]) -> Formats {
    let mut formats = Vec::new();
    if check_token(text).is_some() {
        assert!(text.len() <= MAX_TOKEN_BYTES);
        assert_eq!(text.iter().filter(|byte| **byte == b'.').count(), 2);
        formats.push("token");
    }
    let mut lines = text.splitn(2, |byte| *byte == b'\n');
    if let (Some(header), Some(payload)) = (lines.next(), lines.next())
        && check_token_parts(header, payload) == Some(true)
    {
        formats.push("accepted claims");
    }
    formats
}
