//! Guesses what the unknown columns of a header mean, from the whole words of their names and from their values.
//!
//! An import uses a guess only after the operator has seen it. But operators accept guesses, so none may admit a client by mistake:
//! a column that could block users gets its right meaning or no guess, and a password must look like one.

use portcullis_model::auth::group_error;
use portcullis_model::text::{TimeError, parse_time, parse_yes_no};

use super::choices::{ColumnChoices, MAX_CHOSEN_COLUMNS, Meaning, attribute_name};
use super::columns::{Column, may_restrict, simplified};
use super::dates::means_never;
use super::sample::{ColumnValues, Sample};
use super::states::UserState;
use super::suspects::{HashLikeness, hash_likeness};
use super::vocabulary::{self as words, ColumnWords};

/// A wide sheet has more columns than a user can have attributes.
const MAX_GUESSED_ATTRIBUTES: usize = 16;
/// A shorter value under a name such as `Key` is more likely a type or a number.
const MIN_KEY_BYTES: usize = 8;
/// A key in hexadecimal can happen to have only digits. No other number has so many.
const MIN_NUMERIC_KEY_BYTES: usize = 32;
const LAST_LATIN_LETTER: char = '\u{24f}';
const FOREIGN_FLAGS: [&str; 6] = ["да", "нет", "是", "否", "はい", "いいえ"];
/// Parts of names. They only keep a column from being shown, so they may match too much.
const SECRETS: &str = "passw pwd secret geheim kennwort contraseña motdepasse token credential psk key hash";

/// Such a column never becomes a name or an attribute by a guess, because these are stored and shown as they are.
pub(super) fn may_be_secret(simple: &str) -> bool {
    SECRETS.split(' ').any(|part| simple.contains(part)) || simple == "pin"
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Guess {
    Means(Meaning),
    /// The column could block users, and only the operator can say how.
    Undecided,
}

struct OpenColumn<'a> {
    position: usize,
    name: &'a str,
    words: ColumnWords,
    values: ColumnValues<'a>,
}

/// Guesses the meanings that `known` lacks. The result has one entry for each column.
pub(super) fn guess(
    names: &[&str],
    known: &[Option<Meaning>],
    sample: &Sample,
    choices: &ColumnChoices,
) -> Vec<Option<Guess>> {
    let mut guesser = Guesser {
        open: Vec::new(),
        taken: known.iter().flatten().cloned().collect(),
        guesses: vec![None; known.len()],
    };
    for (position, (name, known)) in names.iter().zip(known).enumerate().take(MAX_CHOSEN_COLUMNS) {
        if known.is_none() {
            guesser.open.push(OpenColumn::new(name, position, sample));
        }
    }

    guesser.choose_if(Column::ExpiresAt, OpenColumn::is_expiry);
    guesser.settle_restrictions();
    if !choices.generates_passwords && !guesser.has_passwords() {
        guesser.choose_if(Column::PasswordHash, OpenColumn::has_hashes);
    }
    if !choices.generates_passwords && !guesser.has_passwords() {
        guesser.choose(Column::Password, OpenColumn::password_rank);
    }
    guesser.choose_if(Column::Groups, OpenColumn::has_groups);
    guesser.choose_if(Column::Namespace, |open| {
        open.words.means(words::TENANTS, &[words::NAMES, words::IDENTIFIERS])
    });
    guesser.choose(Column::UserId, OpenColumn::name_rank);
    guesser.choose_if(Column::ClientId, OpenColumn::is_client_id);
    guesser.with_attributes()
}

/// Whether a column could block users, and its values confirm that.
pub(super) fn can_block(name: &str, position: usize, sample: &Sample) -> bool {
    let column = OpenColumn::new(name, position, sample);
    let has_signs = column.values.any(|text| is_state_or_flag(text) || is_time(text));
    column.may_block() && (column.values.any(is_blocked) || (names_restriction(name) && has_signs))
}

/// Whether the name of a column can mean the state of a user.
pub(super) fn names_restriction(name: &str) -> bool {
    let name = ColumnWords::of(name);
    let lists = [words::STATES, words::BLOCKS, words::ADMITS, words::EXPIRIES];
    lists.iter().any(|list| name.has(list))
}

struct Guesser<'a> {
    open: Vec<OpenColumn<'a>>,
    taken: Vec<Meaning>,
    guesses: Vec<Option<Guess>>,
}

impl<'a> Guesser<'a> {
    fn has_passwords(&self) -> bool {
        let mut taken = self.taken.iter();
        taken.any(|meaning| matches!(meaning, Meaning::Field(column) if column.is_password()))
    }

    fn set(&mut self, position: usize, guess: Guess) {
        self.open.retain(|open| open.position != position);
        if let Guess::Means(meaning) = &guess {
            self.taken.push(meaning.clone());
        }
        if let Some(place) = self.guesses.get_mut(position) {
            *place = Some(guess);
        }
    }

    /// Gives a meaning that no column has yet to the first open column with the lowest rank.
    fn choose<R: Ord>(&mut self, column: Column, rank: impl Fn(&OpenColumn<'a>) -> Option<R>) {
        let meaning = Meaning::Field(column);
        let ranked = self.open.iter().filter_map(|open| Some((rank(open)?, open.position)));
        if !self.taken.contains(&meaning)
            && let Some((_, position)) = ranked.min()
        {
            self.set(position, Guess::Means(meaning));
        }
    }

    fn choose_if(&mut self, column: Column, fits: impl Fn(&OpenColumn<'a>) -> bool) {
        self.choose(column, |open| fits(open).then_some(()));
    }

    /// Afterwards, no open column could block a user.
    fn settle_restrictions(&mut self) {
        let has_addresses = self.open.iter().any(|open| open.words.has(words::ADDRESSES));
        for open in std::mem::take(&mut self.open) {
            let is_region = has_addresses && open.words.joined() == "state" && !open.values.any(is_state_or_flag);
            if is_region || !open.may_block() {
                self.open.push(open);
                continue;
            }
            let guess = open
                .state_column()
                .map(Meaning::Field)
                .map_or(Guess::Undecided, Guess::Means);
            self.set(open.position, guess);
        }
    }

    fn with_attributes(mut self) -> Vec<Option<Guess>> {
        let mut attributes = 0;
        for open in std::mem::take(&mut self.open) {
            let name = attribute_name(open.name);
            let is_useful = !name.is_empty() && !open.may_be_secret() && !open.words.has(words::REMARKS);
            let mut meaning = Meaning::Attribute(name);
            if is_useful && attributes < MAX_GUESSED_ATTRIBUTES && !self.taken.contains(&meaning) {
                attributes += 1;
            } else {
                meaning = Meaning::Ignored;
            }
            self.set(open.position, Guess::Means(meaning));
        }
        self.guesses
    }
}

fn is_flag(text: &str) -> bool {
    parse_yes_no(text).is_some()
}

fn is_state_or_flag(text: &str) -> bool {
    is_flag(text) || UserState::of(text).is_some()
}

fn is_blocked(text: &str) -> bool {
    UserState::of(text) == Some(UserState::Blocked)
}

fn is_time(text: &str) -> bool {
    matches!(parse_time(text), Ok(_) | Err(TimeError::Ambiguous))
}

fn is_date(text: &str) -> bool {
    is_time(text) && !is_number(text)
}

fn is_number(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

/// How sure the name of a column makes it that it has the user names, the surest first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum NameSign {
    Login,
    IdOfSubject,
    Hardware,
    NameOfSubject,
    Mail,
    Id,
    ClientId,
    Name,
    OtherId,
    None,
}

/// How well the values of a column suit user names, the best first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum NameFit {
    Good,
    /// The name of the column is that of an identifier, but some rows repeat it.
    WithRepeats,
    /// Display names, the numbers of rows, and columns whose name says nothing.
    LastResort,
}

impl<'a> OpenColumn<'a> {
    fn new(name: &'a str, position: usize, sample: &'a Sample) -> Self {
        Self {
            position,
            name,
            words: ColumnWords::of(name),
            values: sample.column(position),
        }
    }

    fn may_be_secret(&self) -> bool {
        may_be_secret(&simplified(self.name))
            || [words::PASSWORDS, words::KEYS, "pin puk private"]
                .iter()
                .any(|list| self.words.has(list))
    }

    fn may_block(&self) -> bool {
        let name = &self.words;
        if name.has(words::OTHER_THINGS) {
            return false;
        }
        let has_states = !self.values.is_empty() && self.values.all(|text| UserState::of(text).is_some());
        let has_period = name.has(words::PERIODS) && self.values.any(is_time);
        // The lists have few words in other scripts than Latin, so there the values alone must rule a restriction out.
        let is_foreign = self
            .name
            .chars()
            .any(|letter| letter.is_alphabetic() && letter > LAST_LATIN_LETTER);
        let is_unreadable = is_foreign
            && self
                .values
                .any(|text| is_flag(text) || is_date(text) || FOREIGN_FLAGS.contains(&text.to_lowercase().as_str()));
        names_restriction(self.name)
            || has_states
            || has_period
            || is_unreadable
            || may_restrict(&name.joined())
            || self.values.any(is_blocked)
    }

    /// `None` unless the name and the values leave only one reading.
    fn state_column(&self) -> Option<Column> {
        let means = |list| self.words.means(list, &[words::OF_STATES]);
        if means(words::BLOCKS) {
            return self
                .values
                .all(|text| is_flag(text) || is_blocked(text))
                .then_some(Column::Disabled);
        }
        // A state of 0 or 1 can mean either.
        let has_states = means(words::STATES) && self.values.all(|text| UserState::of(text).is_some());
        let has_flags = means(words::ADMITS) && self.values.all(is_state_or_flag);
        let is_filled = !self.values.is_empty() && !self.values.has_gaps();
        (is_filled && (has_states || has_flags)).then_some(Column::Enabled)
    }

    fn is_expiry(&self) -> bool {
        let has_name = self.words.means(words::EXPIRIES, &[words::OF_EXPIRIES])
            || ["notafter", "enddate", "validthru", "validthrough"].contains(&self.words.joined().as_str());
        has_name && self.values.all(|text| is_time(text) || means_never(text))
    }

    fn has_hashes(&self) -> bool {
        self.words.means(words::HASHES, &[words::PASSWORDS, words::KEYS])
            && !self.values.is_empty()
            && self.values.all(|text| hash_likeness(text) != HashLikeness::None)
    }

    fn password_rank(&self) -> Option<u8> {
        let name = &self.words;
        let is_public = |text: &str| {
            ["-----BEGIN", "MII", "MFk", "ssh-", "{\"", "http:", "https:"]
                .iter()
                .any(|start| text.starts_with(start))
        };
        if name.has(words::ABOUT_SECRETS) || self.values.any(|text| is_state_or_flag(text) || is_public(text)) {
            return None;
        }
        if name.means(words::PASSWORDS, &[words::OF_SECRETS, words::KEYS]) {
            return Some(0);
        }
        // Other names need the evidence of their values. A bare `Key` is often that of a table.
        let is_long = |text: &str| {
            let least = if is_number(text) {
                MIN_NUMERIC_KEY_BYTES
            } else {
                MIN_KEY_BYTES
            };
            text.len() >= least && !text.contains(' ')
        };
        let has_secrets = !self.values.is_empty() && self.values.are_different() && self.values.all(is_long);
        let is_key = name.means(words::KEYS, &[words::OF_SECRETS]) && name.joined() != "key";
        (has_secrets && (is_key || name.ends_with(words::PASSWORDS))).then_some(1)
    }

    fn has_groups(&self) -> bool {
        let are_valid = |text: &str| {
            text.split_terminator([',', ';', '\n'])
                .all(|name| group_error(name.trim()).is_none())
        };
        self.words.means(words::GROUPS, &[words::NAMES])
            && self.values.all(|text| text.starts_with('[') || are_valid(text))
    }

    fn is_client_id(&self) -> bool {
        self.words.joined().ends_with("clientid") && self.values.are_different()
    }

    fn name_rank(&self) -> Option<(NameFit, NameSign)> {
        let sign = self.name_sign();
        let is_other_value = |text: &str| is_flag(text) || is_date(text);
        let has_other_values = !self.values.is_empty() && self.values.all(is_other_value);
        // Tenants can have the same names, and the import reports repeated rows.
        let may_repeat = sign == NameSign::Login && !self.values.is_empty();
        if self.may_be_secret() || has_other_values || self.words.has(words::REMARKS) {
            return None;
        }
        if !may_repeat && !self.values.can_identify_rows() {
            let names_identifier = matches!(sign, NameSign::IdOfSubject | NameSign::Hardware);
            return (names_identifier && self.values.can_identify_most_rows()).then_some((NameFit::WithRepeats, sign));
        }
        let counts_rows =
            !self.values.is_empty() && self.values.any(|text| text == "1" || text == "2") && self.values.all(is_number);
        let is_for_display = sign != NameSign::Hardware && self.values.any(|text| text.contains(' '));
        if counts_rows || is_for_display || sign == NameSign::None {
            return Some((NameFit::LastResort, sign));
        }
        Some((NameFit::Good, sign))
    }

    fn name_sign(&self) -> NameSign {
        let name = &self.words;
        let labels = [words::IDENTIFIERS, words::NAMES, "address adresse primary e"];
        let has_subject = name.has(words::SUBJECTS);
        // A database makes numbers and UUIDs for itself, which no device knows.
        let has_chosen_ids = name.has("id")
            && self
                .values
                .any(|text| text.contains(|sign: char| !sign.is_ascii_hexdigit() && sign != '-'));
        if name.means(words::LOGINS, &labels) || name.means("user", &labels) {
            NameSign::Login
        } else if self.is_client_id() {
            NameSign::ClientId
        } else if (has_subject || has_chosen_ids) && name.means(words::IDENTIFIERS, &[]) {
            NameSign::IdOfSubject
        } else if name.means(words::HARDWARE, &labels) {
            NameSign::Hardware
        } else if name.means(words::SUBJECTS, &[words::NAMES]) {
            NameSign::NameOfSubject
        } else if name.means(words::MAIL, &labels) {
            NameSign::Mail
        } else if name.ends_with("id identifier") {
            NameSign::Id
        } else if name.means(words::NAMES, &[]) {
            NameSign::Name
        } else if [words::LOGINS, words::HARDWARE, words::IDENTIFIERS, words::NAMES]
            .iter()
            .any(|list| name.ends_with(list))
        {
            NameSign::OtherId
        } else {
            NameSign::None
        }
    }
}

#[cfg(test)]
mod tests;
