//! The words in the names of columns. Each list has spaces between its words.

use heck::ToSnakeCase as _;

use super::columns::{HINTS, MAX_NAME_CHARS};

/// These words name the thing that a row describes, as in `Device ID`.
pub(super) const SUBJECTS: &str = "\
    user account device client thing node gateway sensor meter member subscriber login logon mqtt dev benutzer konto \
    gerät geräte usuario usuário utilisateur compte dispositivo utente";
/// These words change no meaning.
pub(super) const FILLERS: &str = "is the of de del du da do required optional new current";

pub(super) const LOGINS: &str = "\
    username userid login logon uid upn principal sam benutzername anmeldename kennung usuario usuário utilisateur \
    identifiant utente gebruikersnaam логин 用户名 账号";
pub(super) const HARDWARE: &str =
    "serial sn seriennummer serie serien imei imsi iccid eui mac hostname host common cn extension";
pub(super) const IDENTIFIERS: &str = "id identifier identity number no nr num nummer número numéro code uuid";
pub(super) const NAMES: &str = "name nom nombre nome naam";
pub(super) const MAIL: &str = "email mail correo courriel";

pub(super) const PASSWORDS: &str = "\
    password passwd pwd pass passphrase secret passwort kennwort geheimnis contraseña contrasena senha passe \
    wachtwoord hasło пароль 密码";
/// These words also name things that are no secret.
pub(super) const KEYS: &str = "token credential credentials psk key schlüssel clave";
/// These words can stand beside a word for a password, as in `Initial password`.
pub(super) const OF_SECRETS: &str = "\
    value initial temporary temp plain clear text primary access auth authentication api app pre shared symmetric \
    sip mot";
/// With one of these words, a column does not contain the current password, as in `Password reset`.
pub(super) const ABOUT_SECRETS: &str = "\
    change reset force require must has old previous last confirm generate send public encrypted hashed md5 recovery \
    voicemail vm";
pub(super) const HASHES: &str = "hash hashed";

pub(super) const STATES: &str = "status state zustand statut état estado stato статус состояние 状态 状態 상태";
/// A column with such a name says "yes" to block a user.
pub(super) const BLOCKS: &str = "\
    block blocked disable disabled deactivated inactive lock locked lockout suspend suspended revoked banned deleted \
    archived retired terminated decommissioned expired stolen lost blacklisted gesperrt deaktiviert bloqueado bloqué \
    baja quarantine quarantined compromised";
pub(super) const ADMITS: &str = "\
    enable enabled active activated allow allowed authorized authorised approved can may valid aktiv aktiviert actif \
    activo ativo attivo";
pub(super) const OF_STATES: &str = "sign log in out connect access flag lifecycle";

pub(super) const EXPIRIES: &str = "exp expiry expire expires expiration termination deactivation revocation \
    expiración expiração validade until till ablauf bis vencimiento caducidad scadenza";
pub(super) const OF_EXPIRIES: &str = "date time at on utc timestamp valid gültig datum fecha data d access";
/// These words begin or end something if the values are dates.
pub(super) const PERIODS: &str =
    "begin start starts from before beginn end ends ende fin to thru through after leave leaving exit stop";
/// With one of these words, a state or an end does not concern logins, as in `Warranty expires`.
pub(super) const OTHER_THINGS: &str = "warranty garantie battery calibration firmware marital province never";
/// Beside one of these columns, `State` is a part of an address.
pub(super) const ADDRESSES: &str = "city zip postal street country";
/// These words only contain a part that suggests a restriction.
pub(super) const HARMLESS: &str = "clock estate statement banner oracle interactive";

pub(super) const GROUPS: &str = "group groups gruppe gruppen grupo groupe fleet flotte team";
pub(super) const TENANTS: &str = "tenant mandant";
pub(super) const REMARKS: &str = "\
    note notes notiz notizen comment comments kommentar remark remarks bemerkung bemerkungen description \
    beschreibung";

/// Words of these lists are also found when they are written together, as in `deviceid`.
const PARTS: [&str; 19] = [
    SUBJECTS,
    LOGINS,
    HARDWARE,
    IDENTIFIERS,
    NAMES,
    MAIL,
    PASSWORDS,
    KEYS,
    OF_SECRETS,
    HASHES,
    STATES,
    BLOCKS,
    ADMITS,
    EXPIRIES,
    OF_EXPIRIES,
    OTHER_THINGS,
    GROUPS,
    TENANTS,
    "is address end",
];

fn is_among(word: &str, lists: &[&str]) -> bool {
    lists.iter().any(|list| list.split(' ').any(|known| known == word))
}

/// Splits a word that consists only of known words, such as `deviceid`. It may have `most` parts.
fn known_parts(word: &str, most: usize) -> Option<Vec<&str>> {
    if is_among(word, &PARTS) {
        return Some(vec![word]);
    }
    if most == 1 {
        return None;
    }
    word.char_indices().rev().find_map(|(at, _)| {
        let (first, rest) = word.split_at(at);
        if !is_among(first, &PARTS) {
            return None;
        }
        Some([vec![first], known_parts(rest, most - 1)?].concat())
    })
}

/// The words of a column's name, in lower case.
pub(super) struct ColumnWords(Vec<String>);

impl ColumnWords {
    pub(super) fn of(name: &str) -> Self {
        // Templates add the name of a field in square brackets, and hints in round ones.
        let label = name.split('[').find(|part| !part.trim().is_empty()).unwrap_or_default();
        let mut label: String = label.chars().take(MAX_NAME_CHARS).collect();
        if let Some(at) = label.rfind('(')
            && HINTS.contains(&label.split_at(at).1.trim().to_lowercase().as_str())
        {
            label.truncate(at);
        }
        let whole = label.trim().to_lowercase();
        let separated = label.to_snake_case();
        // Capitals do not always begin a word, as `sAMAccountName` shows.
        let mut words = known_parts(&whole, 3).unwrap_or_else(|| {
            let words = separated.split('_');
            words
                .flat_map(|word| known_parts(word, 3).unwrap_or_else(|| vec![word]))
                .collect()
        });
        words.retain(|word| !is_among(word, &[FILLERS, HARMLESS]));
        Self(words.into_iter().map(str::to_owned).collect())
    }

    pub(super) fn has(&self, list: &str) -> bool {
        self.0.iter().any(|word| is_among(word, &[list]))
    }

    pub(super) fn ends_with(&self, list: &str) -> bool {
        self.0.last().is_some_and(|word| is_among(word, &[list]))
    }

    /// Whether a word is in `list`, and each other word is in one of `beside` or in [`SUBJECTS`].
    pub(super) fn means(&self, list: &str, beside: &[&str]) -> bool {
        let is_known = |word: &String| is_among(word, &[list, SUBJECTS]) || is_among(word, beside);
        self.has(list) && self.0.iter().all(is_known)
    }

    pub(super) fn joined(&self) -> String {
        self.0.concat()
    }
}
