//! What each column of a header means: as the operator has chosen, or as its name says. Unknown ones get a warning or an error.

use portcullis_model::fields::closest;
use portcullis_model::text::first_chars;

use super::choices::{ColumnChoices, MAX_CHOSEN_COLUMNS, Meaning};
use super::columns::{Column, may_restrict, shown, simplified};
use super::guess::{Guess, can_block, guess, may_be_secret, names_restriction};
use super::sample::Sample;
use super::sink::ListedColumn;

/// Faults or unknown columns of a header that are named. A line that is no header can have thousands.
const MAX_NAMED: usize = 8;
/// A preview has this many characters of a name. They are more than a comparison reads.
const MAX_LISTED_CHARS: usize = 80;
const WAY_OUT: &str = "Choose its meaning, rename it, or begin its name with `#` to leave it out";

pub(super) const CLIENT_ID: &str = "clientid";
/// Columns that name the user if no other does.
const OTHER_NAMES: [&str; 7] = [
    "name",
    "account",
    "accountname",
    "device",
    "deviceid",
    "devicename",
    "email",
];
/// Columns that may grant more than a user gets without them.
const GRANTING: [&str; 7] = ["admin", "isadmin", "administrator", "root", "role", "roles", "rolsuper"];

#[derive(Default)]
pub(super) struct Layout {
    /// `None` stands for a column that has an attribute, or is left out.
    pub(super) columns: Vec<Option<Column>>,
    /// The position and the name of each column with an attribute.
    attributes: Vec<(usize, String)>,
    /// Why the rows cannot be read. Each quotes the name of a column.
    pub(super) faults: Vec<String>,
    pub(super) warnings: Vec<String>,
    /// The columns for a preview.
    pub(super) listed: Vec<ListedColumn>,
}

impl Layout {
    /// Without a sample of the rows, nothing is guessed.
    pub(super) fn new(names: &[&str], choices: &ColumnChoices, sample: Option<&Sample>) -> Self {
        let simple: Vec<_> = names.iter().map(|name| simplified(name)).collect();
        let mut layout = Self::default();
        let known = layout.known_meanings(names, &simple, choices);
        let guesses = match sample {
            Some(sample) => guesses_of(names, &known, sample, choices),
            None => vec![None; names.len()],
        };
        let has_passwords = known
            .iter()
            .flatten()
            .any(|meaning| matches!(meaning, Meaning::Field(column) if column.is_password()));

        let mut taken = Vec::<(Meaning, &str)>::new();
        let mut unknown = Vec::new();
        for (((name, simple), known), guess) in names.iter().zip(&simple).zip(known).zip(guesses) {
            let position = layout.columns.len();
            let blocks_users = || sample.is_some_and(|sample| can_block(name, position, sample));
            let is_chosen = choices.of(simple).is_some();
            let meaning = match (known, &guess) {
                (_, Some(Guess::Means(guess))) if choices.guesses => guess.clone(),
                (Some(meaning), _) => meaning,
                (None, Some(Guess::Undecided)) if choices.guesses => Meaning::Ignored,
                (None, _) => {
                    // Values such as `closed` or `lost` describe many things, so the name of the column must agree.
                    let restricts = may_restrict(simple) || (names_restriction(name) && blocks_users());
                    layout.check_unknown(name, has_passwords, restricts);
                    unknown.push(*name);
                    Meaning::Ignored
                }
            };
            let is_undecided = guess == Some(Guess::Undecided);
            let is_left_out = is_chosen || unknown.last() == Some(name);
            let is_dropped = is_left_out && !matches!(meaning, Meaning::Field(_)) && blocks_users();
            if is_undecided || is_dropped {
                layout.warn(format!(
                    "{} may say which users are blocked, but it blocks none",
                    shown(name)
                ));
            }
            // Groups and blocks can stand in several columns if the operator says so, or has seen that guess.
            let adds_up = matches!(
                meaning,
                Meaning::Field(Column::Groups | Column::Disabled | Column::Enabled)
            );
            let may_repeat = meaning == Meaning::Ignored || (adds_up && (is_chosen || guess.is_some()));
            if !may_repeat && layout.faults.len() < MAX_NAMED {
                match taken.iter().find(|(other, _)| *other == meaning) {
                    Some((_, earlier)) => layout.faults.push(conflict(&meaning, earlier, name)),
                    None => taken.push((meaning.clone(), name)),
                }
            }
            if !simple.is_empty() && layout.listed.len() < MAX_CHOSEN_COLUMNS {
                layout.listed.push(ListedColumn {
                    name: first_chars(name.trim(), MAX_LISTED_CHARS),
                    meaning: meaning.to_string(),
                    may_restrict: is_undecided,
                    guess: match &guess {
                        Some(Guess::Means(guess)) => guess.to_string(),
                        Some(Guess::Undecided) | None => String::new(),
                    },
                });
            }
            layout.push(meaning);
        }
        if !unknown.is_empty() {
            layout.warnings.push(unknown_columns_warning(&unknown));
        }
        layout
    }

    /// The meaning of each column, without guesses.
    fn known_meanings(&mut self, names: &[&str], simple: &[String], choices: &ColumnChoices) -> Vec<Option<Meaning>> {
        let name_meaning = Meaning::Field(Column::UserId);
        let is_name_chosen = simple.iter().any(|name| choices.of(name) == Some(&name_meaning));
        let is_name = |name: &&String| choices.of(name).is_none() && Column::of(name) == Some(Column::UserId);
        let has_name = is_name_chosen || simple.iter().any(|name| is_name(&name));
        let has_username = is_name_chosen || simple.iter().filter(is_name).any(|name| name != CLIENT_ID);

        let mut meanings = Vec::with_capacity(names.len());
        for (name, simple) in names.iter().zip(simple) {
            let is_other_name = OTHER_NAMES.contains(&simple.as_str());
            meanings.push(if let Some(chosen) = choices.of(simple) {
                Some(chosen.clone())
            } else if simple.is_empty() || simple.starts_with('#') {
                Some(Meaning::Ignored)
            } else if let Some(attribute) = named_attribute(name) {
                // A program that writes its headers in capitals has changed the name of the attribute too.
                if name.trim().starts_with(char::is_uppercase) && attribute.contains(char::is_uppercase) {
                    self.warn(format!(
                        "{} sets the attribute {}. Rules that write its name in lower case do not find it",
                        shown(name),
                        shown(attribute)
                    ));
                }
                Some(Meaning::Attribute(attribute.to_owned()))
            } else if has_username && simple == CLIENT_ID {
                Some(Meaning::Field(Column::ClientId))
            } else if is_other_name && !has_name {
                if !choices.guesses {
                    self.warn(format!("the user names are taken from the column {}", shown(name)));
                }
                Some(name_meaning.clone())
            } else {
                if is_other_name && has_name && !has_username {
                    self.warn(format!(
                        "the client IDs are taken as user names. To tie users to them, rename {} to `user_id`",
                        shown(name)
                    ));
                }
                let column = Column::of(simple).filter(|column| !is_name_chosen || *column != Column::UserId);
                column.map(Meaning::Field)
            });
        }
        meanings
    }

    fn push(&mut self, meaning: Meaning) {
        let column = match meaning {
            Meaning::Field(column) => Some(column),
            Meaning::Attribute(name) => {
                self.attributes.push((self.columns.len(), name));
                None
            }
            Meaning::Ignored => None,
        };
        self.columns.push(column);
    }

    /// The name of the attribute in the column at this position.
    pub(super) fn attribute_at(&self, position: usize) -> Option<&str> {
        let found = self.attributes.iter().find(|(at, _)| *at == position);
        found.map(|(_, name)| name.as_str())
    }

    /// Whether the column at this position is read.
    pub(super) fn is_read(&self, position: usize) -> bool {
        matches!(self.columns.get(position), Some(Some(_))) || self.attribute_at(position).is_some()
    }

    fn warn(&mut self, warning: String) {
        if self.warnings.len() < MAX_NAMED {
            self.warnings.push(warning);
        }
    }

    fn check_unknown(&mut self, name: &str, has_passwords: bool, restricts: bool) {
        if self.faults.len() >= MAX_NAMED {
            return;
        }
        let simple = &*simplified(name);
        let name = shown(name);
        if let Some(meant) = misspelt(simple) {
            let fault = format!("{name} is unknown; did you mean `{}`? {WAY_OUT}", meant.name());
            self.faults.push(fault);
        } else if restricts {
            self.faults.push(format!(
                "{name} is unknown, and may restrict users as `disabled`, `expires_at` and `acl` do. {WAY_OUT}"
            ));
        } else if !has_passwords && may_be_secret(simple) {
            self.faults
                .push(format!("{name} is unknown, and may have the passwords. {WAY_OUT}"));
        } else if simple.contains(CLIENT_ID) || (simple.len() > 5 && closest(simple, &[CLIENT_ID]).is_some()) {
            self.warn(format!(
                "{name} ties no user to a client ID: only the column `client_id` does"
            ));
        } else if simple.contains("group") {
            self.warn(format!(
                "{name} puts no user into a group: only the column `groups` does"
            ));
        } else if simple.contains("tenant") {
            self.warn(format!(
                "{name} puts no user into a namespace: only the column `namespace` does"
            ));
        } else if GRANTING.contains(&simple) {
            self.warn(format!(
                "{name} makes no user a superuser: only the column `is_superuser` does"
            ));
        }
    }

    pub(super) fn position(&self, is_wanted: impl Fn(Column) -> bool) -> Option<usize> {
        self.columns.iter().position(|column| column.is_some_and(&is_wanted))
    }

    pub(super) fn known_columns(&self) -> usize {
        self.columns.iter().flatten().count()
    }

    /// The values matter only for columns that are no fields, and the rows of other files need not wait for them.
    pub(super) fn needs_sample(&self) -> bool {
        self.known_columns() < self.listed.len() || !self.faults.is_empty()
    }

    pub(super) fn name_position(&self) -> Option<usize> {
        self.position(|column| column == Column::UserId)
    }

    /// Whether the header has what every user needs: a name and a password.
    pub(super) fn is_complete(&self) -> bool {
        self.name_position().is_some() && self.position(Column::is_password).is_some()
    }
}

/// A column such as `Name` has the user names only for lack of a better one, so a guess can replace it. So it can if two columns
/// claim the names.
fn guesses_of(
    names: &[&str],
    known: &[Option<Meaning>],
    sample: &Sample,
    choices: &ColumnChoices,
) -> Vec<Option<Guess>> {
    let name_meaning = Meaning::Field(Column::UserId);
    let has_rivals = known
        .iter()
        .flatten()
        .filter(|meaning| **meaning == name_meaning)
        .count()
        > 1;
    let mut certain = known.to_vec();
    let mut makeshifts = Vec::new();
    for (position, (name, meaning)) in names.iter().zip(&mut certain).enumerate() {
        let simple = simplified(name);
        let is_doubtful = has_rivals || OTHER_NAMES.contains(&simple.as_str());
        if is_doubtful && choices.of(&simple).is_none() && meaning.as_ref() == Some(&name_meaning) {
            *meaning = None;
            makeshifts.push(position);
        }
    }
    let guesses = guess(names, &certain, sample, choices);
    let name_guess = Some(Guess::Means(name_meaning));
    let guessed_name = guesses.iter().position(|guess| *guess == name_guess);
    match makeshifts.as_slice() {
        [only] if guessed_name.is_none_or(|position| position == *only) => guess(names, known, sample, choices),
        _ => guesses,
    }
}

/// The attribute of a column such as `attributes.site`.
fn named_attribute(column: &str) -> Option<&str> {
    let (kind, name) = column.trim().split_once(['.', ':'])?;
    let is_attribute = matches!(
        simplified(kind).as_str(),
        "attribute" | "attributes" | "attr" | "attrs" | "clientattrs"
    );
    Some(name.trim()).filter(|name| is_attribute && !name.is_empty())
}

fn unknown_columns_warning(unknown: &[&str]) -> String {
    let named: Vec<_> = unknown.iter().take(MAX_NAMED).map(|name| shown(name)).collect();
    let more = if unknown.len() > MAX_NAMED { " and more" } else { "" };
    format!("unknown columns are left out: {}{more}", named.join(", "))
}

fn conflict(meaning: &Meaning, first: &str, second: &str) -> String {
    let first = shown(first);
    let second = shown(second);
    if first == second {
        return format!("{first} is there twice");
    }
    format!("{first} and {second} can both mean `{meaning}`. Begin the name of one with `#` to leave it out")
}

/// The column whose name differs in a letter or two.
fn misspelt(simple: &str) -> Option<Column> {
    let names = "userid password passwordhash salt iterations storedkey serverkey issuperuser superuser \
        disabled enabled active expiresat expires expiry attributes acl namespace";
    let is_as_long = |name: &&str| {
        // A short name with a letter more or less is another word.
        let tolerance = if name.len() > 4 { 2 } else { 0 };
        name.len().abs_diff(simple.len()) <= tolerance
    };
    let names: Vec<_> = names.split(' ').filter(is_as_long).collect();
    Column::of(closest(simple, &names)?)
}
