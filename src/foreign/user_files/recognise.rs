//! Recognises the format of a file by its content, and has it read.

use std::io::{BufRead, Cursor, Read};

use portcullis_backends::rules_to_json;
use portcullis_model::auth::{StatedFields, UserField};
use portcullis_model::fields::Violation;
use portcullis_model::text::{Encoding, TextReader};

use super::choices::ColumnChoices;
use super::dates::DateReader;
use super::delimited::{CsvHeader, find_header, find_likely_header, missing_header, read_csv};
use super::error::UserFileError;
use super::format::ImportFormat;
use super::json::{JsonList, JsonShape, begins_with_user, read_json, read_json_lines, read_json_list};
use super::json_members::list_of_users;
use super::lines::{LimitedFile, read_error};
use super::marks::is_comment;
use super::sink::{FileRow, RowSink, bad_file, bad_row};
use super::workbook::{is_workbook, read_workbook};
use crate::users::{self as foreign, ForeignEntry, ForeignFormat, ForeignUser};

/// Bytes that show whether a file is text.
const SIGNATURE_BYTES: u64 = 512;
/// Most formats show within the first bytes, so that their rows need not wait for more.
const SHORT_START_BYTES: u64 = 1 << 10;
const START_BYTES: u64 = 64 << 10;

enum TextFormat {
    Csv(CsvHeader),
    Json(JsonShape),
    JsonList(JsonList),
    JsonLines,
    Foreign(ForeignFormat),
}

/// Reads a whole file. `hint` decides only where the content does not. Blocking.
pub fn read_file(file: impl Read, hint: ImportFormat, sink: &mut dyn RowSink) -> Result<(), UserFileError> {
    let mut dates = DateReader::new(sink);
    read_rows(file, hint, &mut dates)?;
    dates.flush()
}

fn read_rows(file: impl Read, hint: ImportFormat, sink: &mut dyn RowSink) -> Result<(), UserFileError> {
    let mut file = LimitedFile::new(file);
    let mut signature = Vec::new();
    let read = file.by_ref().take(SIGNATURE_BYTES).read_to_end(&mut signature);
    read.map_err(read_error)?;
    if is_workbook(&signature) {
        return read_workbook(Cursor::new(signature).chain(file), sink);
    }
    foreign::refuse_binary(&signature)?;
    let mut text = TextReader::new(Cursor::new(signature).chain(file));
    let result = read_text(&mut text, hint, sink);
    if text.encoding() == Encoding::Windows1252 {
        let why = "the file is not Unicode, and is read as Windows-1252 (Western Europe). \
            If letters in names look wrong, save it as UTF-8 and repeat the import";
        sink.warnings().note(why);
    }
    result
}

fn read_text(text: &mut impl BufRead, hint: ImportFormat, sink: &mut dyn RowSink) -> Result<(), UserFileError> {
    let mut start = Vec::new();
    let mut read_up_to = |bytes: u64, start: &mut Vec<u8>| {
        let mut more = text.by_ref().take(bytes - start.len() as u64);
        more.read_to_end(start).map_err(read_error)?;
        let is_whole = (start.len() as u64) < bytes;
        Ok::<_, UserFileError>(FileStart::new(start, is_whole))
    };
    let format = match read_up_to(SHORT_START_BYTES, &mut start)?.plain_format(sink.choices()) {
        Some(format) => format,
        None => read_up_to(START_BYTES, &mut start)?.format(hint, sink.choices())?,
    };
    let file = &mut Cursor::new(start).chain(text);
    match format {
        TextFormat::Csv(header) => read_csv(file, header, sink),
        TextFormat::Json(shape) => read_json(file, shape, sink),
        TextFormat::JsonList(list) => read_json_list(file, &list, sink),
        TextFormat::JsonLines => read_json_lines(file, sink),
        TextFormat::Foreign(format) => {
            sink.set_format(format.name().to_owned());
            format.read(file, &mut |entry| pass_on(format, entry, sink))
        }
    }
}

/// The beginning of a text.
struct FileStart {
    text: String,
    is_whole: bool,
}

impl FileStart {
    /// Leaves out a character that is cut.
    fn new(bytes: &[u8], is_whole: bool) -> Self {
        let text = bytes.utf8_chunks().next().map_or("", |chunk| chunk.valid()).to_owned();
        Self { text, is_whole }
    }

    fn whole_lines(&self) -> &str {
        if self.is_whole {
            return &self.text;
        }
        self.text.rsplit_once(['\r', '\n']).map_or("", |(lines, _)| lines)
    }

    /// The text after comments, a code fence and white space.
    fn content(&self) -> &str {
        let mut rest = self.text.trim_start();
        loop {
            let after = if is_comment(rest) || rest.starts_with("```") {
                rest.split_once(['\r', '\n'])
            } else if rest.starts_with("/*") {
                rest.split_once("*/")
            } else {
                return rest;
            };
            rest = after.map_or("", |(_, after)| after.trim_start());
        }
    }

    /// Whether the first line of the content is an object by itself; `None` if that line is cut.
    fn is_object_on_line(&self) -> Option<bool> {
        let content = self.content();
        let line = match content.split_once(['\r', '\n']) {
            Some((line, _)) => line,
            None if self.is_whole => content,
            None => return None,
        };
        Some(line.trim_end().trim_end_matches(',').ends_with('}'))
    }

    /// The format, if the text clearly begins with users.
    fn plain_format(&self, choices: &ColumnChoices) -> Option<TextFormat> {
        let content = self.content();
        let in_array = content.strip_prefix('[').map(str::trim_start);
        let in_array = in_array.and_then(|rest| rest.strip_prefix('{')).map(str::trim_start);
        if in_array.is_some_and(|rest| rest.starts_with(['"', '}'])) {
            return Some(TextFormat::Json(JsonShape::Array));
        }
        if content.starts_with('{') && begins_with_user(content, &ColumnChoices::default()) {
            return Some(if self.is_object_on_line()? {
                TextFormat::JsonLines
            } else {
                TextFormat::Json(JsonShape::Objects)
            });
        }
        // The values in a JSON document can look like a header.
        let is_json = content
            .strip_prefix('{')
            .is_some_and(|rest| rest.trim_start().starts_with('"'));
        if is_json {
            return None;
        }
        find_header(self.whole_lines(), choices).map(TextFormat::Csv)
    }

    fn format(&self, hint: ImportFormat, choices: &ColumnChoices) -> Result<TextFormat, UserFileError> {
        if let Some(format) = self.plain_format(choices) {
            return Ok(format);
        }
        if self.text.trim().is_empty() && self.is_whole {
            // An export without users is an empty file of JSON lines.
            if hint == ImportFormat::Ndjson {
                return Ok(TextFormat::JsonLines);
            }
            return Err(bad_file("is empty"));
        }
        // A line `<user>` would look like a header.
        if ForeignFormat::of(&self.text) == Some(ForeignFormat::HiveMq) {
            return Ok(TextFormat::Foreign(ForeignFormat::HiveMq));
        }
        let content = self.content();
        let likely_header = if content.starts_with(['[', '{']) {
            None
        } else {
            find_likely_header(self.whole_lines(), choices)
        };
        // Names with colons, such as MAC addresses, would look like a password file.
        if let Some((header, likely)) = &likely_header
            && likely.has_name
        {
            return Ok(TextFormat::Csv(*header));
        }
        if choices.has_algorithm
            && !content.starts_with(['[', '{', '<'])
            && let Some(format) = ForeignFormat::with_algorithm(self.whole_lines())
        {
            return Ok(TextFormat::Foreign(format));
        }
        // Excel's line with the separator would look like a setting.
        if !content.starts_with("sep=")
            && let Some(format) = foreign::recognise(&self.text)?
        {
            return Ok(TextFormat::Foreign(format));
        }
        let is_on_line = self.is_object_on_line() == Some(true);
        if let Some(list) = list_of_users(content, choices) {
            Ok(TextFormat::JsonList(JsonList {
                offset: self.text.len() - list.member.from_value.len(),
                name: list.member.name,
                is_first_member: list.is_first_member,
            }))
        } else if content.starts_with('[') {
            Ok(TextFormat::Json(JsonShape::Array))
        } else if content.starts_with('{') && (is_on_line || hint == ImportFormat::Ndjson) {
            Ok(TextFormat::JsonLines)
        } else if content.starts_with('{') {
            Ok(TextFormat::Json(JsonShape::Objects))
        } else if hint == ImportFormat::Csv {
            let byte_limit = (!self.is_whole).then_some(START_BYTES as usize);
            let (header, _) = likely_header.ok_or_else(|| missing_header(self.whole_lines(), byte_limit, choices))?;
            Ok(TextFormat::Csv(header))
        } else if hint == ImportFormat::Ndjson && content.contains('{') {
            Ok(TextFormat::JsonLines)
        } else {
            Err(bad_file("is not a JSON array of objects, and no table with a header"))
        }
    }
}

fn pass_on(format: ForeignFormat, entry: ForeignEntry, sink: &mut dyn RowSink) -> Result<(), UserFileError> {
    match entry {
        ForeignEntry::User { line, user } => sink.row(line, Ok(foreign_row(format, user))),
        ForeignEntry::Refused { line, user_id, why } => {
            sink.row(line, Err(bad_row(line, &user_id, &[Violation::new("", why)])))
        }
        ForeignEntry::Note(text)
        | ForeignEntry::PlaceholderNote(text)
        | ForeignEntry::AnonymousRules { note: text, .. } => {
            sink.warnings().note(&text);
            Ok(())
        }
    }
}

/// Other programs have no columns. A user states the fields that it sets, and the rights that its format always lists in full.
fn stated_fields(format: ForeignFormat, user: &ForeignUser) -> StatedFields {
    let lists_rules = matches!(
        format,
        ForeignFormat::DynamicSecurity | ForeignFormat::Emqx4 | ForeignFormat::HiveMq
    );
    let fields = [
        (UserField::Password, true),
        (
            UserField::IsSuperuser,
            user.is_superuser || format == ForeignFormat::Emqx4,
        ),
        (UserField::Disabled, user.disabled),
        (UserField::Attributes, !user.attributes.is_empty()),
        (UserField::Acl, !user.acl.is_empty() || lists_rules),
        (UserField::ClientId, !user.client_id.is_empty()),
    ];
    let mut stated = StatedFields::default();
    for (field, is_stated) in fields {
        if is_stated {
            stated.insert(field);
        }
    }
    stated
}

fn foreign_row(format: ForeignFormat, user: ForeignUser) -> FileRow {
    let mut row = FileRow {
        stated: stated_fields(format, &user),
        user_id: user.user_id.into(),
        salt: user.salt.into(),
        is_superuser: user.is_superuser.into(),
        disabled: user.disabled.into(),
        attributes: user.attributes.into_iter().collect(),
        acl: rules_to_json(&user.acl),
        client_id: user.client_id.into(),
        is_plain: user.is_plain,
        ..FileRow::default()
    };
    if user.is_plain {
        row.password = user.password.into();
    } else {
        row.password_hash = user.password.into();
    }
    row
}
