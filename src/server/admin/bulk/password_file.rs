//! The CSV file in which an operator gets generated passwords.

use portcullis_client::pb::v1::UserPassword;
use portcullis_foreign::user_files::is_formula;
use portcullis_model::text::lines;

/// The columns of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PasswordColumns {
    WithoutNamespace,
    WithNamespace,
}

impl PasswordColumns {
    /// A tenant's file names its namespace, so that its passwords are never given to other users of the same names.
    pub const fn of_rotation_in(namespace: &str) -> Self {
        if namespace.is_empty() {
            Self::WithoutNamespace
        } else {
            Self::WithNamespace
        }
    }

    pub const fn header(self) -> &'static str {
        match self {
            Self::WithoutNamespace => "user_id,password\n",
            Self::WithNamespace => "user_id,password,namespace\n",
        }
    }

    /// Appends the row of a user. A name that a spreadsheet would take for a formula gets an apostrophe.
    pub fn add_row(self, file: &mut String, user: &UserPassword) {
        let name = &user.user_id;
        let mark = if is_formula(name) || name.starts_with('\'') {
            "'"
        } else {
            ""
        };
        if name
            .chars()
            .all(|letter| letter.is_alphanumeric() || "-_.@:+=".contains(letter))
        {
            file.extend([mark, name]);
        } else {
            file.extend(["\"", mark, &name.replace('"', "\"\""), "\""]);
        }
        file.extend([",", &user.password]);
        if self == Self::WithNamespace {
            let mark = if is_formula(&user.namespace) { "'" } else { "" };
            file.extend([",", mark, &user.namespace]);
        }
        file.push('\n');
    }
}

/// Reads the file of a rotation, also after a spreadsheet has saved it. An error continues "the file", and quotes nothing of it.
pub fn read_password_file(text: &str) -> Result<Vec<UserPassword>, String> {
    let header = lines(text).next().unwrap_or_default().replace('"', "");
    let header = header.trim_end();
    let columns: Vec<_> = header.split([',', ';', '\t']).collect();
    if !matches!(
        columns.as_slice(),
        ["user_id", "password"] | ["user_id", "password", "namespace"]
    ) {
        return Err("is not the file of a rotation: its first line must be `user_id,password`".to_owned());
    }
    let separator = header.bytes().find(|sign| b";\t".contains(sign)).unwrap_or(b',');
    let unmarked = |cell: &str| cell.strip_prefix('\'').unwrap_or(cell).to_owned();
    let mut reader = csv::ReaderBuilder::new();
    let reader = reader.delimiter(separator).flexible(true).from_reader(text.as_bytes());
    let mut users = Vec::new();
    for (row, record) in (2_u64..).zip(reader.into_records()) {
        let record = record.map_err(|_| format!("is damaged in row {row}"))?;
        let cells: Vec<_> = record.iter().collect();
        if cells.iter().all(|cell| cell.trim().is_empty()) {
            continue;
        }
        if cells.len() != columns.len() {
            return Err(format!("must have {} columns in row {row}", columns.len()));
        }
        let [name, password, namespace @ ..] = cells.as_slice() else {
            return Err(format!("must have a name and a password in row {row}"));
        };
        users.push(UserPassword {
            user_id: unmarked(name),
            password: password.trim().to_owned(),
            namespace: unmarked(namespace.concat().trim()),
        });
    }
    Ok(users)
}

#[cfg(test)]
mod tests {
    use super::{PasswordColumns, UserPassword, read_password_file};

    #[test]
    fn every_name_comes_back_and_none_is_a_formula() {
        let users = ["ann", "=1+1", "'quoted", "a,\"b\"", " spaced ", "a;b", "#x", "zoë"].map(|name| UserPassword {
            user_id: name.to_owned(),
            password: "secret".to_owned(),
            namespace: String::new(),
        });
        let mut file = PasswordColumns::WithoutNamespace.header().to_owned();
        for user in &users {
            PasswordColumns::WithoutNamespace.add_row(&mut file, user);
        }
        assert!(
            file.starts_with("user_id,password\nann,secret\n'=1+1,secret\n"),
            "{file}"
        );
        assert_eq!(read_password_file(&file).unwrap(), users);
    }

    #[test]
    fn a_file_from_a_spreadsheet_is_read_and_another_one_is_refused_without_its_content() {
        let saved = read_password_file("\"user_id\";\"password\"\r\nann;secret\r\n;\r\n").unwrap();
        assert_eq!((saved.len(), saved[0].password.as_str()), (1, "secret"));
        for wrong in ["ann,secret\n", "user_id,password\nann,secret,more\n", ""] {
            assert!(!read_password_file(wrong).unwrap_err().contains("secret"));
        }
    }
}
